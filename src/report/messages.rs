//! The messages behind the operations of a counterexample (Lamport 1978), drawn from their
//! [ways](crate::analysis::ways).
//!
//! ```text
//!               w 669, slot 97, ballot 7.2
//! process 6  ──╲───────────────────────╱──
//! n1         ───╲──────╱accept╲───────╱───      asked, and passed it on
//! n2         ────╲────╱────────╲─────╱────      proposed
//! n3         ────────╲accept───╱accepted──
//! ```

use crate::analysis::ways::{FIELD, Way};
use checkers::Anomaly;
use maud::{Markup, html};

/// The distance of two lanes, and of the beginning and the end of a message, in pixels.
const LANE: f64 = 34.0;
const STEP: f64 = 64.0;
const LEFT: f64 = 92.0;
const TOP: f64 = 40.0;
const LETTER: f64 = 7.0;

struct Message {
    /// Lane and place of its two ends.
    from: (usize, f64),
    to: (usize, f64),
    what: &'static str,
    named: bool,
}

/// One operation in the diagram.
struct Course {
    head: String,
    at: f64,
    width: f64,
    messages: Vec<Message>,
    /// The lanes of nodes that voted for another value later.
    deserters: Vec<usize>,
}

/// The ways of an anomaly's operations; none if the system does not tell them.
pub(super) fn ways(anomaly: &Anomaly) -> Vec<Way> {
    let ways = anomaly.details.get(FIELD).cloned();
    ways.and_then(|ways| serde_json::from_value(ways).ok()).unwrap_or_default()
}

/// Draws the ways of an anomaly's operations between its clients and the nodes.
pub(super) fn draw(anomaly: &Anomaly, nodes: &[String]) -> Markup {
    let ways = ways(anomaly);
    if ways.is_empty() || nodes.is_empty() {
        return html! {};
    }
    let mut clients: Vec<u64> = ways.iter().map(|way| way.process).collect();
    clients.sort_unstable();
    clients.dedup();
    let lanes: Vec<String> =
        clients.iter().map(|client| format!("process {client}")).chain(nodes.iter().cloned()).collect();
    let mut at = LEFT + 10.0;
    let mut courses = Vec::new();
    for way in &ways {
        if let Some(course) = course(way, &lanes, clients.len(), at) {
            at += course.width + 30.0;
            courses.push(course);
        }
    }
    let height = TOP + LANE * lanes.len() as f64;
    let y = |lane: usize| TOP + LANE * lane as f64 + 8.0;
    html! {
        div.scroll {
            svg.messages viewBox=(format!("0 0 {at:.0} {height:.0}")) style=(format!("width:{at:.0}px;max-width:none")) role="img"
                aria-label="messages between clients and nodes" {
                @for (lane, name) in lanes.iter().enumerate() {
                    text.lane x="4" y=(px(y(lane) + 4.0)) { (name) }
                    line.life x1=(px(LEFT)) x2=(px(at)) y1=(px(y(lane))) y2=(px(y(lane))) {}
                }
                @for course in &courses {
                    text.head x=(px(course.at)) y="16" { (course.head) }
                    @for message in &course.messages {
                        @let ((from, x1), (to, x2)) = (message.from, message.to);
                        g.message {
                            title { (message.what) }
                            line x1=(px(x1)) x2=(px(x2)) y1=(px(y(from))) y2=(px(y(to))) {}
                            circle cx=(px(x2)) cy=(px(y(to))) r="3" {}
                            @if message.named {
                                text x=(px(x1 + (x2 - x1) * 0.3 + 5.0)) y=(px(y(from) + (y(to) - y(from)) * 0.3)) { (message.what) }
                            }
                        }
                    }
                    @for lane in &course.deserters {
                        text.other x=(px(course.at + course.width - 12.0)) y=(px(y(*lane) + 5.0)) { "✗" title { "voted for another value later" } }
                    }
                }
            }
        }
        ul.because { @for way in &ways { li { (way.words) } } }
        p.quiet { "Reconstructed from the responses and from samples of node state." }
    }
}

/// The messages of one operation; the lanes of nodes begin behind those of `clients`.
fn course(way: &Way, lanes: &[String], clients: usize, at: f64) -> Option<Course> {
    let lane = |name: &str| lanes.iter().position(|lane| lane == name);
    let client = lane(&format!("process {}", way.process))?;
    let (asked, proposer) = (lane(&way.asked)?, lane(&way.proposer)?);
    let all: Vec<usize> = (clients..lanes.len()).filter(|node| *node != proposer).collect();
    let voters: Vec<usize> =
        way.voters.iter().filter_map(|node| lane(node)).filter(|node| *node != proposer).collect();
    let mut x = at;
    let mut messages = Vec::new();
    let mut send = |ends: Vec<(usize, usize)>, what: &'static str| {
        for (i, (from, to)) in ends.into_iter().enumerate() {
            messages.push(Message { from: (from, x), to: (to, x + STEP * 0.8), what, named: i == 0 });
        }
        x += STEP;
    };
    let to = |lanes: &[usize]| lanes.iter().map(|lane| (proposer, *lane)).collect();
    let from = |lanes: &[usize]| lanes.iter().map(|lane| (*lane, proposer)).collect();
    send(vec![(client, asked)], "asks");
    if proposer != asked {
        send(vec![(asked, proposer)], "passes on");
    }
    // Other ways ask no votes: a leader with a lease reads from its memory.
    if way.path.ends_with("-rtt") {
        if way.path == "2-rtt" {
            send(to(&all), "prepare");
            send(from(&voters), "promise");
        }
        // Byzantine agreement has two rounds of votes from all to all: one stands for both.
        let (asks, votes) = if way.path == "1.5-rtt" { ("propose", "vote") } else { ("accept", "accepted") };
        send(to(&all), asks);
        send(from(&voters), votes);
    }
    if proposer != asked {
        send(vec![(proposer, asked)], "decided");
    }
    send(vec![(asked, client)], "answers");
    let slot = way.slot.map(|slot| format!(", slot {slot}")).unwrap_or_default();
    let head = format!("{}{slot}, ballot {}", way.label, way.ballot);
    let width = (x - at).max(head.chars().count() as f64 * LETTER);
    let deserters = way.deserters.iter().filter_map(|node| lane(node)).collect();
    Some(Course { head, at, width, messages, deserters })
}

fn px(x: f64) -> String {
    format!("{x:.0}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_message_has_a_line_between_its_lanes() {
        let mut anomaly = Anomaly {
            name: "a".into(),
            message: String::new(),
            operations: vec![0],
            details: serde_json::json!({FIELD: [crate::analysis::ways::tests::example()]}),
            picture: None,
        };
        let nodes = ["n1", "n2", "n3"].map(str::to_owned);
        insta::assert_snapshot!(draw(&anomaly, &nodes).into_string().replace('>', ">\n"));
        anomaly.details = serde_json::json!({});
        assert_eq!(draw(&anomaly, &nodes).into_string(), "");
    }
}
