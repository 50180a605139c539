//! redb, fjall or sled under the workload `register`, one operation at a time. The argument names the engine.

use anyhow::{Context, Result, bail};
use fjall::{KeyspaceCreateOptions, PersistMode};
use redb::{CompactionMode, ReadableDatabase, ReadableTable, TableDefinition};
use serde_json::{Value, json};

const TABLE: TableDefinition<&str, &[u8]> = TableDefinition::new("registers");

enum Store {
    Redb(redb::Database),
    Fjall(fjall::Database, fjall::Keyspace),
    Sled(sled::Db),
    SledAlpha(sled_alpha::Db),
}

impl Store {
    fn open(engine: &str, path: &str) -> Result<Store> {
        Ok(match engine {
            "redb" => {
                let db = redb::Database::create(path)?;
                let transaction = db.begin_write()?;
                transaction.open_table(TABLE)?;
                transaction.commit()?;
                Store::Redb(db)
            }
            "fjall" => {
                let db = fjall::Database::builder(path).open()?;
                let options = || KeyspaceCreateOptions::default().max_memtable_size(16 << 10);
                let keyspace = db.keyspace("registers", options)?;
                Store::Fjall(db, keyspace)
            }
            "sled" => Store::Sled(sled::Config::new().path(path).segment_size(16 << 10).open()?),
            "sled-alpha" => Store::SledAlpha(sled_alpha::open(path)?),
            _ => bail!("unknown engine `{engine}`"),
        })
    }

    fn get(&self, key: &str) -> Result<Option<Vec<u8>>> {
        Ok(match self {
            Store::Redb(db) => db.begin_read()?.open_table(TABLE)?.get(key)?.map(|it| it.value().to_vec()),
            Store::Fjall(_, keyspace) => keyspace.get(key)?.map(|it| it.to_vec()),
            Store::Sled(db) => db.get(key)?.map(|it| it.to_vec()),
            Store::SledAlpha(db) => db.get(key)?.map(|it| it.to_vec()),
        })
    }

    /// Returns when the engine says that the value is durable.
    fn put(&self, key: &str, value: &[u8]) -> Result<()> {
        match self {
            Store::Redb(db) => {
                let mut transaction = db.begin_write()?;
                transaction.set_two_phase_commit(true);
                transaction.open_table(TABLE)?.insert(key, value)?;
                transaction.commit()?;
            }
            Store::Fjall(db, keyspace) => {
                keyspace.insert(key, value)?;
                db.persist(PersistMode::SyncAll)?;
            }
            Store::Sled(db) => drop((db.insert(key, value)?, db.flush()?)),
            Store::SledAlpha(db) => drop((db.insert(key, value)?, db.flush()?)),
        }
        Ok(())
    }

    fn invoke(&mut self, op: &Value) -> Result<Value> {
        if let Store::Redb(db) = self
            && op["request"].as_u64().is_some_and(|number| number % 50 == 0)
        {
            db.compact(CompactionMode::Maximum)?;
        }
        let (key, value) = (op["key"].to_string(), &op["value"]);
        let found = || anyhow::Ok(self.get(&key)?.map_or(Ok(Value::Null), |it| serde_json::from_slice(&it))?);
        let put = |value: &Value| self.put(&key, value.to_string().as_bytes());
        Ok(match op["f"].as_str() {
            Some("read") => json!({"type": "ok", "value": found()?}),
            Some("write") => put(value).map(|()| json!({"type": "ok"}))?,
            Some("cas") if found()? == value[0] => {
                put(&value[1]).map(|()| json!({"type": "ok", "swapped": true}))?
            }
            Some("cas") => json!({"type": "ok", "swapped": false}),
            _ => bail!("unknown operation {op}"),
        })
    }
}

fn main() -> Result<()> {
    let engine = std::env::args().nth(1).context("name an engine")?;
    let mut store = Store::open(&engine, &format!("{}/db", std::env::var("TRIBUNAL_DATA")?))?;
    println!("{}", json!({"hello": 1}));
    for line in std::io::stdin().lines().skip(1) {
        let op: Value = serde_json::from_str(&line?)?;
        let mut response =
            store.invoke(&op).unwrap_or_else(|error| json!({"type": "info", "error": format!("{error:#}")}));
        response["request"] = op["request"].clone();
        println!("{response}");
    }
    Ok(())
}
