//! Finds out which storage engine holds a run's table.

use super::{
    Database, Dialect,
    connection::{Argument, Connection},
    statements::literal,
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Engine {
    /// For PostgreSQL, the table access method. `None` if the server does not tell.
    pub(crate) name: Option<String>,
    /// Whether it is PostgreSQL's heap or InnoDB. Compatible servers report these names too, so their internals
    /// must be there as well.
    pub(crate) is_original: bool,
    /// The engine of a MySQL table that names none.
    pub(crate) default: Option<String>,
    /// Whether the account may create no table, and has only the provided one.
    pub(crate) is_provided: bool,
}

pub(super) async fn of(database: &Database, connection: &mut Connection) -> Engine {
    let table = database.table();
    let quoted = |text: &str| literal(table.dialect, &Argument::Text(text.to_owned()));
    let mut ask = async |statement: &str| {
        let reply = connection.ask(statement).await.ok()?;
        Some(String::from_iter(reply.first()?.chars().filter(|c| !c.is_control()).take(64)))
    };
    let is_provided = table.key_prefix.is_some();
    match table.dialect {
        Dialect::Postgres => {
            let has_heap = ask("SELECT ctid, xmin FROM pg_class LIMIT 1").await.is_some();
            // Before version 12, tables have no access method.
            let method = format!(
                "SELECT coalesce(amname, 'heap') FROM pg_class c LEFT JOIN pg_am a ON a.oid = relam WHERE c.oid = {}::regclass",
                quoted(&table.name)
            );
            let name = ask(&method).await.filter(|_| has_heap);
            Engine { is_original: name.as_deref() == Some("heap"), name, default: None, is_provided }
        }
        Dialect::Mysql => {
            let (schema, name) = match table.name.split_once('.') {
                Some((schema, name)) => (quoted(schema), quoted(name)),
                None => ("DATABASE()".to_owned(), quoted(&table.name)),
            };
            // Outside a transaction, a proxy may ask a replica that does not have the table yet.
            ask("START TRANSACTION").await;
            let name = ask(&format!("SELECT engine FROM information_schema.tables WHERE table_schema = {schema} AND table_name = {name}")).await;
            ask("ROLLBACK").await;
            let default = ask("SELECT @@default_storage_engine").await;
            let pages = connection.ask("SHOW GLOBAL STATUS LIKE 'Innodb_buffer_pool_pages_total'").await;
            let is_original =
                name.as_deref() == Some("InnoDB") && pages.is_ok_and(|reply| reply.has_positive_status());
            Engine { name, is_original, default, is_provided }
        }
    }
}
