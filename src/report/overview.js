// Zooms the time line of a run, and says which operation is under the pointer. Places are shares of
// the time that is shown: the style sheet does the rest.
(() => {
  "use strict";
  const figure = document.querySelector("figure.overview");
  if (!figure) return;
  const all = Number(figure.dataset.to);
  const operations = JSON.parse(figure.querySelector("script").textContent);
  const tip = figure.querySelector(".tip");
  const whole = figure.querySelector(".whole");
  const times = figure.querySelector(".times .plot");
  const dots = figure.querySelector(".latency svg");
  let [from, span] = [0, all];
  let drag = null;

  const round = (step) => [1, 2, 5, 10].map((n) => n * 10 ** Math.floor(Math.log10(step))).find((n) => n >= step * 0.999);

  const show = (start, length) => {
    span = Math.min(all, Math.max(length, all / 2000));
    from = Math.min(Math.max(0, start), all - span);
    figure.style.setProperty("--from", from);
    figure.style.setProperty("--span", span);
    whole.hidden = span === all;
    const step = round(span / Math.max(2, times.clientWidth / 90));
    const digits = Math.max(0, -Math.floor(Math.log10(step)));
    times.replaceChildren();
    for (let at = Math.ceil(from / step) * step; at <= from + span; at += step) {
      const mark = document.createElement("span");
      mark.className = "time";
      mark.style.setProperty("--a", at);
      mark.textContent = `${at.toFixed(digits)} s`;
      times.append(mark);
    }
  };

  // The time under the pointer, and the share of the plot's width.
  const at = (event) => {
    const box = times.getBoundingClientRect();
    const share = Math.min(1, Math.max(0, (event.clientX - box.left) / box.width));
    return from + share * span;
  };

  const tell = (event) => {
    tip.hidden = true;
    if (!dots) return;
    const box = dots.getBoundingClientRect();
    let [best, near] = [null, 18 ** 2];
    for (const operation of operations) {
      const dx = box.left + (operation[0] / 1e6 / all) * box.width - event.clientX;
      const dy = box.top + (operation[1] / 1000) * box.height - event.clientY;
      const distance = dx * dx + dy * dy;
      if (distance < near) [best, near] = [operation, distance];
    }
    if (!best) return;
    tip.replaceChildren(...[best[2], best[3], `scheduled at ${(best[0] / 1e6).toFixed(3)} s, took ${best[4]} ms`].map((text, i) => {
      const line = document.createElement(i ? "div" : "b");
      line.textContent = text;
      return line;
    }));
    tip.hidden = false;
    const frame = figure.getBoundingClientRect();
    const left = Math.min(event.clientX - frame.left + 14, frame.width - tip.offsetWidth);
    tip.style.left = `${Math.max(0, left)}px`;
    tip.style.top = `${event.clientY - frame.top + 14}px`;
  };

  const select = (to) => {
    figure.style.setProperty("--c", Math.min(drag, to));
    figure.style.setProperty("--d", Math.max(drag, to));
  };

  figure.addEventListener("pointerdown", (event) => {
    if (event.button || !event.target.closest(".plot") || event.target.closest("a")) return;
    if (event.pointerType === "touch") { tell(event); return; }
    drag = at(event);
    event.preventDefault();
  });
  figure.addEventListener("pointermove", (event) => {
    if (drag === null) { tell(event); return; }
    tip.hidden = true;
    figure.classList.add("selecting");
    select(at(event));
  });
  addEventListener("pointerup", (event) => {
    if (drag === null) return;
    const to = at(event);
    // Less is a click.
    if (Math.abs(to - drag) > span / 100) show(Math.min(drag, to), Math.abs(to - drag));
    drag = null;
    figure.classList.remove("selecting");
  });
  figure.addEventListener("pointerleave", () => { tip.hidden = true; });
  figure.addEventListener("dblclick", () => show(0, all));
  whole.addEventListener("click", () => show(0, all));
  addEventListener("resize", () => show(from, span));
  // A violation that is looked for on the time line must be in view.
  addEventListener("hashchange", () => { if (/^#t\d+$/.test(location.hash)) show(0, all); });
  figure.querySelector(".scripted").hidden = false;
  show(0, all);
})();
