//! The store as real processes, which are this test binary with other arguments. Nodes share one write-ahead log.
//!
//! ```text
//! matrix-node WORKLOAD ROW LOG                 an embedded program
//! matrix-node WORKLOAD ROW LOG ID ADDRESS      a server
//! matrix-client                                a client program for such servers
//! ```

use crate::matrix::store::{Reply, Store, flaws};
use checkers::{Key, Op, Ret, Value, jsonl};
use serde_json::{Map, Value as Json, json};
use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write},
    net::{TcpListener, TcpStream},
    process::exit,
    sync::Mutex,
};

// The test harness would take the arguments for its own.
ctor::declarative::ctor! {
    #[ctor(unsafe)]
    fn serve_if_asked() {
        let words = Vec::from_iter(std::env::args().skip(1));
        let served = match &Vec::from_iter(words.iter().map(String::as_str))[..] {
            ["matrix-node", workload, row, log, server @ ..] => node(workload, row, log, server),
            ["matrix-client"] => client(),
            _ => return,
        };
        exit(served.inspect_err(|error| eprintln!("{error}")).is_err().into());
    }
}

struct Node {
    store: Store,
    log: File,
    /// How many bytes of the log the store has.
    applied: u64,
}

impl Node {
    /// Applies the changes of other processes, and cuts off one that a crash left incomplete.
    fn catch_up(&mut self) -> io::Result<()> {
        let mut bytes = Vec::new();
        self.log.seek(SeekFrom::Start(self.applied))?;
        self.log.read_to_end(&mut bytes)?;
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            match serde_json::from_slice::<Vec<(Key, Value)>>(line) {
                Ok(changes) if line.ends_with(b"\n") => self.store.state.extend(changes),
                _ => return self.log.set_len(self.applied),
            }
            self.applied += line.len() as u64;
        }
        Ok(())
    }

    fn invoke(&mut self, index: usize, op: &Op) -> io::Result<Reply> {
        self.log.lock()?;
        self.catch_up()?;
        let before = self.store.state.clone();
        let reply = self.store.invoke(index, op);
        let changes =
            Vec::from_iter(self.store.state.iter().filter(|(key, new)| before.get(key) != Some(new)));
        if !changes.is_empty() {
            self.log.write_all(format!("{}\n", json!(changes)).as_bytes())?;
            self.log.sync_data()?;
        }
        self.log.unlock().map(|()| reply)
    }
}

fn node(workload: &str, row: &str, log: &str, server: &[&str]) -> io::Result<()> {
    let mut store = Store::new(workload, flaws().nth(row.parse().unwrap()).unwrap());
    let log = File::options().read(true).append(true).create(true).open(log)?;
    if log.metadata()?.len() > 0 {
        // A killed process may not have synced its last change.
        log.sync_data()?;
        store.recover();
    }
    let node = &Mutex::new(Node { store, log, applied: 0 });
    let [id, address] = server else { return serve(node, 0, io::stdin(), io::stdout()) };
    let (index, listener) = (id.parse::<usize>().unwrap() - 1, TcpListener::bind(address)?);
    std::thread::scope(|scope| {
        loop {
            let (stream, _) = listener.accept()?;
            scope.spawn(move || serve(node, index, &stream, &stream));
        }
    })
}

fn serve(node: &Mutex<Node>, index: usize, input: impl Read, mut output: impl Write) -> io::Result<()> {
    for line in BufReader::new(input).lines() {
        let mut request: Map<String, Json> = serde_json::from_str(&line?)?;
        if request.contains_key("hello") {
            output.write_all(b"{\"hello\":1}\n")?;
            continue;
        }
        let [number, _] = ["request", "workload"].map(|field| request.remove(field));
        let op = jsonl::operation(request).unwrap();
        let reply = node.lock().unwrap().invoke(index, &op)?;
        let mut response = match reply {
            Reply::Ok(ret) => success(&op, ret),
            Reply::Refused => json!({"type": "fail", "error": "refused"}),
            Reply::Hang => continue,
            Reply::Panic => {
                drop(std::thread::spawn(|| panic!("the store's defect")).join());
                exit(101);
            }
        };
        number.into_iter().for_each(|number| response["request"] = number);
        output.write_all(format!("{response}\n").as_bytes())?;
    }
    Ok(())
}

fn success(op: &Op, ret: Ret) -> Json {
    match ret {
        Ret::Done => json!({"type": "ok"}),
        Ret::Value(value) => json!({"type": "ok", "value": value}),
        Ret::Custom(value) => json!({"type": "ok", "value": value}),
        Ret::Swapped { swapped, found } => json!({"type": "ok", "swapped": swapped, "found": found}),
        Ret::Txn(results) => {
            let mut mops = jsonl::words(op)["value"].take();
            let reads = mops.as_array_mut().unwrap().iter_mut().filter(|mop| mop[0] == "r");
            reads.zip(&results[..]).for_each(|(mop, result)| mop[2] = json!(result));
            json!({"type": "ok", "value": mops})
        }
    }
}

/// Passes each line on to the node that the first one names.
fn client() -> io::Result<()> {
    let mut lines = io::stdin().lines();
    let hello: Json = serde_json::from_str(&lines.next().ok_or(io::ErrorKind::UnexpectedEof)??)?;
    println!("{}", json!({"hello": 1}));
    for line in lines {
        let Ok(mut stream) = TcpStream::connect(hello["node"].as_str().unwrap()) else {
            println!("{}", json!({"type": "fail", "error": "the node is down"}));
            continue;
        };
        stream.write_all((line? + "\n").as_bytes())?;
        println!("{}", BufReader::new(stream).lines().next().ok_or(io::ErrorKind::UnexpectedEof)??);
    }
    Ok(())
}
