//! The Rust code beside the `.proto` files is what they compile to. It is kept in the repository so
//! that no build needs a compiler for them.
//!
//! ```text
//! $ UPDATE=1 cargo test -p tribunal-paxos-kv --test quick proto::      after a change of a `.proto`
//! ```

use std::path::Path;

#[test]
fn the_code_beside_the_protocol_is_up_to_date() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("proto");
    let files = protox::compile(["paxos_kv.proto", "wal.proto"], [&folder]).unwrap();
    let out = tempfile::tempdir().unwrap();
    tonic_prost_build::configure().bytes(".").out_dir(out.path()).compile_fds(files).unwrap();
    for name in ["paxoskv.v1.rs", "paxoskv.wal.v1.rs"] {
        let new = std::fs::read_to_string(out.path().join(name)).unwrap();
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(folder.join(name), &new).unwrap();
        }
        let kept = std::fs::read_to_string(folder.join(name)).unwrap();
        assert!(new == kept, "{name} is not what the .proto files say: run this test with UPDATE=1");
    }
}
