//! One write under each protocol, as messages between a client and the nodes (Lamport 1978). Drawn
//! from a run of the nodes' own code in virtual time.
//!
//! ```text
//! client     ╲              ╱
//! n1, leader ╲━━╲        ╱━━╱        thick: the disk
//! n2             ╲━━━━━━╱
//!            0     d      2d
//! ```

use super::theory;
use crate::{
    sim::cluster::{Passing, Write, one_write},
    systems::Protocol,
};
use maud::{Markup, html};
use std::time::Duration;

const W: f64 = 720.0;
const LEFT: f64 = 76.0;
const RIGHT: f64 = 16.0;
const LANE: f64 = 40.0;
const TOP: f64 = 30.0;
const FOOT: f64 = 34.0;
const LETTER: f64 = 7.5;
/// What clients say, and then the messages between nodes in their order.
const COLOURS: [&str; 5] = ["#57606a", "#0969da", "#bc4c00", "#1a7f37", "#8250df"];
const DISK: &str = "#24292f";
const DELAY: Duration = Duration::from_millis(10);

/// How many nodes the picture of a protocol has: the fewest that show what it survives.
fn nodes(protocol: Protocol) -> u32 {
    if matches!(protocol, Protocol::FastPaxos | Protocol::Bft) { 4 } else { 3 }
}

/// Draws a write.
pub(super) fn draw(protocol: Protocol) -> Markup {
    let nodes = nodes(protocol);
    let Write { asked, leader, seen } = one_write(protocol, nodes, DELAY);
    let kinds = theory::of(protocol, nodes).kinds;
    let place = |what: &str| kinds.iter().position(|kind| *kind == what);
    let of_client = |passing: &Passing| matches!(passing.what, "asks" | "answers");
    let seen: Vec<Passing> =
        seen.into_iter().filter(|p| p.what == "disk" || of_client(p) || place(p.what).is_some()).collect();
    let colour = |passing: &Passing| COLOURS[place(passing.what).map_or(0, |place| place + 1)];
    // The node that is asked stands next to the client.
    let mut lanes = vec![0, asked];
    lanes.extend((1..=nodes).filter(|node| *node != asked));
    let y = |node: u32| TOP + LANE * lanes.iter().position(|lane| *lane == node).unwrap_or(0) as f64;
    let begin = seen.iter().map(|p| p.at.0).min().unwrap_or(0);
    let end = seen.iter().map(|p| p.at.1).max().unwrap_or(1);
    let proposed = seen.iter().find(|p| p.what == "asks").map_or(begin, |asks| asks.at.1);
    let x = |ns: u64| LEFT + (ns - begin) as f64 / (end - begin).max(1) as f64 * (W - LEFT - RIGHT);
    let delay = DELAY.as_nanos() as u64;
    let marks = (0..).map(|i| (i, proposed + i * delay)).take_while(|(_, at)| *at <= end);
    let name = |lane: u32| match lane {
        0 => "client".to_owned(),
        node if leader == Some(node) => format!("n{node}, leader"),
        node => format!("n{node}"),
    };
    let lowest = TOP + LANE * f64::from(nodes);
    let mut legend = vec![("client", COLOURS[0])];
    legend.extend(kinds.iter().copied().zip(COLOURS.into_iter().skip(1)));
    legend.push(("disk", DISK));
    let mut at = LEFT;
    let legend = legend.into_iter().map(|(name, colour)| {
        let here = at;
        at += (name.len() as f64 + 3.0) * LETTER;
        (here, name, colour)
    });
    html! {
        svg xmlns="http://www.w3.org/2000/svg" viewBox=(format!("0 0 {W} {}", lowest + FOOT)) font-family="sans-serif"
            font-size="12" role="img" aria-label=(format!("the messages of a write under {protocol}")) {
            rect width=(W) height=(lowest + FOOT) fill="#ffffff" {}
            @for (i, at) in marks {
                line x1=(px(x(at))) x2=(px(x(at))) y1=(TOP - 8.0) y2=(px(lowest)) stroke="#d0d7de" stroke-dasharray="3 3" {}
                text x=(px(x(at))) y="14" text-anchor="middle" fill="#57606a" { (times_d(i)) }
            }
            @for lane in &lanes {
                text x="8" y=(px(y(*lane) + 4.0)) { (name(*lane)) }
                line x1=(LEFT) x2=(W - RIGHT) y1=(px(y(*lane))) y2=(px(y(*lane))) stroke="#8c959f" {}
            }
            @for passing in &seen {
                @let (from, to) = (y(passing.from), y(passing.to));
                @let (x1, x2) = (x(passing.at.0), x(passing.at.1));
                @if passing.what == "disk" {
                    line x1=(px(x1)) x2=(px(x2)) y1=(px(from)) y2=(px(to)) stroke=(DISK) stroke-width="5" {}
                } @else {
                    line x1=(px(x1)) x2=(px(x2)) y1=(px(from)) y2=(px(to)) stroke=(colour(passing)) stroke-width="1.5" {
                        title { (passing.what) }
                    }
                    circle cx=(px(x2)) cy=(px(to)) r="3" fill=(colour(passing)) {}
                }
            }
            @for (at, name, colour) in legend {
                text x=(px(at)) y=(px(lowest + 22.0)) fill=(colour) font-weight="bold" { (name) }
            }
        }
    }
}

fn times_d(i: u64) -> String {
    match i {
        0 => "0".to_owned(),
        1 => "d".to_owned(),
        i => format!("{i}d"),
    }
}

fn px(x: f64) -> String {
    format!("{x:.1}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `UPDATE=1` writes them anew.
    #[test]
    fn the_pictures_of_the_documentation_are_those_of_this_version() {
        let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/diagrams");
        for protocol in Protocol::of_consensus() {
            let (file, drawn) = (folder.join(format!("{protocol}.svg")), draw(protocol).into_string());
            if std::env::var_os("UPDATE").is_some() {
                std::fs::write(&file, &drawn).unwrap();
            }
            let kept = std::fs::read_to_string(&file).unwrap_or_default();
            assert!(kept == drawn, "{} is out of date: run this test with UPDATE=1", file.display());
        }
    }

    #[test]
    fn each_kind_of_message_takes_as_long_as_theory_says() {
        for protocol in Protocol::of_consensus() {
            let nodes = nodes(protocol);
            let theory = theory::of(protocol, nodes);
            let seen = one_write(protocol, nodes, DELAY).seen;
            for kind in theory.kinds {
                assert!(seen.iter().any(|passing| passing.what == *kind), "{protocol}: no {kind}");
            }
            let asked = seen.iter().find(|p| p.what == "asks").unwrap().at.1;
            let answered = seen.iter().rfind(|p| p.what == "answers").unwrap().at.0;
            let delays = (answered - asked) as f64 / DELAY.as_nanos() as f64;
            assert!((theory.delays..theory.delays + 0.9).contains(&delays), "{protocol}: {delays}");
        }
    }
}
