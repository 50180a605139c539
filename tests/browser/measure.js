// Lists what is wrong with the report in each frame.
addEventListener("load", () => {
  const problems = [];
  for (const { contentDocument: page, clientWidth: width, clientHeight: height } of document.querySelectorAll("iframe")) {
    const wrong = (what) => problems.push(`${width} px: ${what}`);
    const scrollsSideways = () => page.documentElement.scrollWidth > width;
    for (const selector of ["header .summary", "#v1 h4", "#v1 .offending .what"]) {
      const element = page.querySelector(selector);
      const box = element?.getBoundingClientRect();
      if (!element?.checkVisibility() || box.left < 0 || box.right > width || box.top > height - 20 || element.scrollWidth > box.width + 1) {
        wrong(`${selector} is not on the first screen`);
      }
    }
    if (!page.querySelector(".band")) wrong("no fault is drawn");
    for (const label of page.querySelectorAll(".band span")) {
      const [box, band] = [label, label.parentElement].map((element) => element.getBoundingClientRect());
      if (box.top < band.bottom && box.right > band.right + 0.5) wrong(`the label ${label.textContent} is cut`);
    }
    if (scrollsSideways()) wrong("the page scrolls sideways");
    page.querySelectorAll("details").forEach((details) => { details.open = true; });
    if (scrollsSideways()) wrong("the unfolded page scrolls sideways");
    if (page.querySelector("#injected")) wrong("the service's text became markup");
    for (const selector of ["#v1 .offending samp", "#v1 .logs"]) {
      if (!page.querySelector(selector)?.textContent.includes("<img id=injected>")) wrong(`${selector} lacks the service's text`);
    }
  }
  document.body.textContent = `problems: [${problems.join("; ")}]`;
});
