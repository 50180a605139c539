//! Conversations in each protocol, and what no stream of bytes may do.

use super::*;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// What one side sends at once: `>` from the client, `<` from the server.
type Turn = (char, Vec<u8>);

/// The points of a conversation, with `!` for a write, and `+` before those that only share a turn.
fn points(turns: &[Turn]) -> Vec<String> {
    let mut conversation = Conversation::default();
    let name = |request: &Request| {
        let after = request.after.as_ref().map(|after| format!(" after {after}")).unwrap_or_default();
        format!("{}{after}{}", request.name, if request.writes { "!" } else { "" })
    };
    let point = |(side, bytes): &Turn| {
        let batch = if *side == '>' { conversation.request(bytes) } else { conversation.reply(bytes) };
        let others = batch.others.iter().map(|request| format!(" +{}", name(request)));
        let names = String::from_iter(batch.main.iter().map(name).chain(others));
        (!names.is_empty()).then(|| format!("{side}{names}"))
    };
    turns.iter().filter_map(point).collect()
}

fn text(turns: &[&str]) -> Vec<Turn> {
    turns.iter().map(|turn| (turn.chars().next().unwrap(), turn.as_bytes()[1..].to_vec())).collect()
}

fn http() -> Vec<Turn> {
    text(&[
        ">POST /v1/orders/17/charges?key=hunter HTTP/1.1\r\nAuthorization: hunter\r\nContent-Length: 20\r\n\r\n",
        "<HTTP/1.1 100 Continue\r\n\r\n",
        ">GET /hunter HTTP/1.1",
        "<HTTP/1.1 200 OK\r\n\r\n",
        "<body",
        ">PUT /reset/hunter2 HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n6\r\nhunter\r\n0\r\n\r\n",
        ">GET http://me:hunter@shop/carts HTTP/1.1\r\n\r\n",
    ])
}

fn postgres() -> Vec<Turn> {
    let message = |kind: &str, body: &str| {
        [kind.as_bytes(), &(body.len() as u32 + 4).to_be_bytes(), body.as_bytes()].concat()
    };
    let execute = [message("B", "\0s1\0hunter"), message("E", "\0\0\0\0\0"), message("S", "")].concat();
    vec![
        ('>', vec![0, 0, 0, 8, 4, 210, 22, 47]),
        ('<', b"N".to_vec()),
        ('>', message("", "\0\x03\0\0user\0hunter\0\0")),
        ('>', message("p", "hunter\0")),
        ('>', message("P", "s1\0/* hunter */ insert into \"shop\".\"orders\" values ($1)\0\0\0")),
        ('<', b"1".to_vec()),
        ('>', message("Q", "BEGIN\0")),
        ('>', execute.clone()),
        ('>', message("Q", "SELECT 'a FROM hunter', E'\\' FROM hunter', $x$ FROM hunter$x$ FROM carts_7\0")),
        ('>', message("Q", "COMMIT\0")),
        ('<', b"C".to_vec()),
        ('>', execute),
        ('>', message("Q", "WITH a AS (SELECT 1 FOR UPDATE) DELETE FROM jobs\0")),
        ('>', message("Q", "ALTER USER me PASSWORD 'hunter'\0")),
    ]
}

fn mysql() -> Vec<Turn> {
    let packet = |number: u8, body: &[u8]| [&[body.len() as u8, 0, 0, number], body].concat();
    vec![
        ('<', packet(0, b"\x0a8.0.33\0")),
        ('>', packet(1, b"\x0f\x82\0\0hunter")),
        ('>', packet(3, b"\x03hunter")),
        ('>', packet(0, b"\x03\0\x01SELECT \"a FROM hunter\", 'it\\'s FROM hunter' FROM `carts`")),
        ('>', packet(0, b"\x16UPDATE jobs SET a = ?")),
        ('<', packet(1, b"\0\x07\0\0\0")),
        ('>', packet(0, b"\x17\x07\0\0\0hunter")),
        ('>', packet(0, b"\x03COMMIT")),
    ]
}

fn command(words: &str) -> String {
    let bulks: Vec<String> = words.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{}", bulks.len(), bulks.concat())
}

fn redis() -> Vec<Turn> {
    text(&[
        &format!(">{}", command("AUTH hunter:hunter")),
        "<+OK\r\n",
        &format!(">{}", command("set session:hunter *1\r\n$6\r\nhunter\r\n")),
        "<+OK\r\n",
        &format!(">{}", ["MULTI", "ZREM hunter a", "GET b", "EXEC"].map(command).concat()),
        "<*3\r\n$7\r\nmessage\r\n",
    ])
}

fn amqp() -> Vec<Turn> {
    let frame = |kind: u8, body: &[u8]| [&[kind, 0, 1, 0, 0, 0, body.len() as u8], body, &[0xce]].concat();
    vec![
        ('>', b"AMQP\0\0\x09\x01".to_vec()),
        ('>', frame(1, b"\0\x0a\0\x0bhunter")),
        ('>', [frame(1, b"\0\x3c\0\x28"), frame(3, b"\0\x3c\0\x50hunter")].concat()),
        ('<', frame(8, b"")),
        ('<', frame(1, b"\0\x3c\0\x50")),
        ('<', frame(1, b"\0\x3c\0\x3c")),
    ]
}

fn mongodb() -> Vec<Turn> {
    let message = |field: &[u8]| {
        let header = [26 + field.len() as u32, 1, 0, 2013, 0].map(u32::to_le_bytes).concat();
        ('>', [&header[..], b"\0\0\0\0\0\x02", field].concat())
    };
    vec![message(b"saslStart\0\x07\0\0\0hunter\0"), message(b"insert\0\x07\0\0\0orders\0hunter")]
}

fn nats() -> Vec<Turn> {
    text(&[
        "<INFO {}\r\n",
        ">CONNECT {\"pass\":\"hunter\"}\r\nPING\r\n",
        ">PUB orders.new.hunter _INBOX.a 14\r\nPUB hunter 0\r\n\r\n",
        "<PING\r\n",
        "<MSG _INBOX.a 1 0\r\n\r\n",
        "<MSG jobs.17 2 0\r\n\r\n",
    ])
}

#[test]
fn requests_are_named_by_their_protocol_and_never_by_values() {
    let expected: [&[&str]; 7] = [
        &[">POST /v1/orders/#/charges!", "<POST /v1/orders/#/charges!", ">PUT /reset/#!", ">GET /carts"],
        &[
            ">BEGIN",
            ">INSERT INTO shop.orders",
            ">SELECT FROM carts_#",
            ">COMMIT after INSERT INTO shop.orders!",
            "<COMMIT after INSERT INTO shop.orders!",
            ">INSERT INTO shop.orders!",
            ">DELETE FROM jobs!",
            ">SQL",
        ],
        &[">SELECT FROM carts", "<SELECT FROM carts", ">UPDATE jobs!", ">COMMIT after UPDATE jobs!"],
        &[">SET session:!", "<SET session:!", ">EXEC after ZREM! +MULTI +ZREM +GET", "<SUBSCRIBE!"],
        &[">basic.publish!", "<basic.publish!", "<basic.consume!"],
        &[">insert orders!"],
        &[">PUB orders.new!", "<PUB orders.new!", "<SUB jobs.#!"],
    ];
    for (turns, expected) in
        [http(), postgres(), mysql(), redis(), amqp(), mongodb(), nats()].iter().zip(expected)
    {
        assert_eq!(points(turns), expected);
    }
}

#[test]
fn each_message_of_a_write_is_named_and_only_those_with_an_inbox_have_a_reply() {
    let turns = text(&[
        ">PUB $JS.ACK.jobs.1 0\r\n\r\nPUB a _INBOX.a 0\r\n\r\nPUB $JS.API.CONSUMER.MSG.NEXT _INBOX.b 1\r\n1\r\n",
        "<MSG _INBOX.a 1 14\r\nMSG hunter 1 0\r\nPING\r\nMSG jobs.new 2 $JS.ACK.jobs.2 0\r\n\r\n",
    ]);
    assert_eq!(
        points(&turns),
        [
            ">PUB $JS.API.CONSUMER.MSG! +PUB $JS.ACK! +PUB a!",
            "<PUB $JS.API.CONSUMER.MSG! +PUB a! +SUB jobs.new!"
        ]
    );
    let mut turns = amqp();
    let heartbeat_and_delivery = [&turns[3].1[..], &turns[5].1].concat();
    turns.push(('<', heartbeat_and_delivery));
    assert_eq!(points(&turns)[3], "< +basic.consume!");
}

#[test]
fn scripts_and_functions_are_told_apart_wherever_they_are_split() {
    for (words, name) in [
        ("EVAL return(1) 0 hunter", "EVAL 930269f3!"),
        ("evalsha 930269f31393d0be681588b6ab08dccee7d6bb67 0 hunter", "EVALSHA 930269f3!"),
        ("EVALSHA_RO 930269f31393d0be681588b6ab08dccee7d6bb67 0", "EVALSHA_RO 930269f3"),
        ("EVALSHA hunter 0", "EVALSHA!"),
        ("FCALL take_job 0 hunter", "FCALL take_job!"),
    ] {
        let bytes = command(words);
        for at in 2..bytes.len() {
            let turns = [&bytes[..at], &bytes[at..]].map(|part| ('>', part.into()));
            assert_eq!(points(&turns), [format!(">{name}")], "{at}");
        }
    }
    let long = command(&format!("EVAL {} 0", "x".repeat(LONGEST_HEAD))) + &command("PING");
    let turns = Vec::from_iter(long.as_bytes().chunks(1000).map(|part| ('>', part.to_vec())));
    assert_eq!(points(&turns), [">EVAL!", ">PING"]);
    let statements =
        sql::statements(b"SELECT finish_job('hunter'); SELECT 17; SELECT count(*) FROM jobs", false);
    assert_eq!(
        Vec::from_iter(statements.iter().map(|statement| &statement.name)),
        ["SELECT finish_job", "SELECT", "SELECT FROM jobs"]
    );
}

#[test]
fn requests_of_an_unknown_or_encrypted_protocol_are_named_by_position() {
    let mut turns = text(&[">hunter\n", ">more", "<yes", "<more"]);
    turns.extend((0..9).flat_map(|_| text(&[">hunter\n", "<yes"])));
    let found = points(&turns);
    assert_eq!(found[..4], [">1", "<1", ">2", "<2"]);
    assert_eq!(found[14..], [">8", "<8", ">9+", "<9+", ">9+", "<9+"]);
    let tls = [postgres()[0].clone(), ('<', b"S".to_vec()), ('>', b"\x16\x03\x01 and so on".to_vec())];
    assert_eq!(points(&tls), [">2"]);
}

#[test]
fn an_interim_response_is_no_reply_wherever_it_is_split() {
    let interim = "HTTP/1.1 102 Processing\r\n\r\nHTTP/1.0 103 Early Hints\r\nLink: </a.css>\r\n\r\n";
    let (request, response) = (">POST /orders HTTP/1.1\r\n\r\n", "HTTP/1.1 201 Created\r\n\r\n");
    for at in 1..interim.len() {
        let [first, second] = [&interim[..at], &interim[at..]].map(|part| format!("<{part}"));
        assert_eq!(points(&text(&[request, &first, &second])), [">POST /orders!"], "{at}");
        for last in [&[&second[..], &format!("<{response}")][..], &[&format!("{second}{response}")]] {
            let turns = text(&[&[request, &first], last].concat());
            assert_eq!(points(&turns), [">POST /orders!", "<POST /orders!"], "{at}");
        }
    }
}

#[test]
fn an_upgrade_is_a_reply_and_later_messages_are_named_by_position() {
    let turns = text(&[
        ">GET /chat HTTP/1.1\r\nUpgrade: websocket\r\n\r\n",
        "<HTTP/1.1 101 Switching Protocols\r\n\r\n",
        ">GET /hunter HTTP/1.1\r\n\r\n",
        "<HTTP/1.1 100 Continue\r\n\r\n",
    ]);
    assert_eq!(points(&turns), [">GET /chat", "<GET /chat", ">2", "<2"]);
}

#[test]
fn http2_replies_are_found_wherever_the_frames_are_split() {
    // Each payload would be taken for frames of the type HEADERS by a reader that is out of step.
    let frame = |kind: u8| [&[0, 0, 12, kind, 0, 0, 0, 0, 1][..], &[0, 0, 0, 1].repeat(3)].concat();
    let (data, headers, settings) = (frame(0), frame(1), frame(4));
    let preface = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &headers].concat();
    for at in 1..data.len() {
        let split = |frame: &[u8]| [('<', frame[..at].to_vec()), ('<', frame[at..].to_vec())];
        let [greeting, rest] = split(&settings);
        let mut turns = vec![greeting, ('>', preface.clone()), rest];
        for round in 0..2 {
            turns.extend(split(&data));
            assert_eq!(points(&turns).len(), 2 * round + 1, "{at}");
            turns.extend(split(&headers));
            assert_eq!(points(&turns), [">HTTP/2!", "<HTTP/2!"].repeat(round + 1), "{at}");
            turns.push(('>', headers.clone()));
        }
    }
}

#[test]
fn a_known_secret_is_no_part_of_a_name() {
    crate::secrets::add("correct/horse-battery".to_owned());
    assert_eq!(points(&text(&[">GET /hooks/correct/horse-battery HTTP/1.1\r\n\r\n"])), [">GET /hooks/#"]);
}

#[test]
fn no_split_shows_a_value_and_no_damage_makes_it_panic() {
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    for turns in [http(), postgres(), mysql(), redis(), amqp(), mongodb(), nats()] {
        for _ in 0..300 {
            let mut split = Vec::new();
            for (side, bytes) in &turns {
                let (first, second) = bytes.split_at(rng.random_range(0..bytes.len()));
                split.extend(
                    [first, second].iter().filter(|it| !it.is_empty()).map(|it| (*side, it.to_vec())),
                );
            }
            let names = points(&split).concat();
            assert!(!names.to_lowercase().contains("hunter"), "{names}");
            let at = rng.random_range(0..split.len());
            let bytes = &mut split[at].1;
            let at = rng.random_range(0..bytes.len());
            bytes[at] = [0, 1, b'$', b'\'', b'\n', 255][rng.random_range(0..6)];
            assert!(points(&split).len() <= split.len());
        }
    }
}
