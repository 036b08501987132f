//! A service's private store: one file with transactional JSON tables and an inbox of handled
//! events.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use highwater_client::worker::EventId;
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A table of JSON rows with string keys.
pub type Rows = TableDefinition<'static, &'static str, &'static [u8]>;

/// Events already handled, by source and ID.
const INBOX: TableDefinition<'_, &str, ()> = TableDefinition::new("inbox");

/// A service's store. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Store {
    database: Arc<Database>,
}

impl Store {
    /// Opens the store at `path`, creating it if necessary.
    pub fn open(path: &Path) -> Result<Self> {
        let opened = Database::create(path);
        let database =
            opened.with_context(|| format!("cannot open the store {}", path.display()))?;
        Ok(Self { database: Arc::new(database) })
    }

    /// Runs `change` in a transaction and returns once the commit is durable.
    pub async fn change<T: Send + 'static>(
        &self,
        change: impl FnOnce(&Transaction) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let database = Arc::clone(&self.database);
        // Transactions block on the disk and on each other.
        let done = tokio::task::spawn_blocking(move || {
            let transaction = Transaction(database.begin_write()?);
            let result = change(&transaction)?;
            transaction.0.commit()?;
            Ok(result)
        });
        done.await?
    }

    /// Reads all rows of a table, in key order.
    pub fn rows<T: DeserializeOwned>(&self, table: Rows) -> Result<Vec<(String, T)>> {
        let reading = self.database.begin_read()?;
        let table = match reading.open_table(table) {
            Ok(table) => table,
            Err(redb::TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
            Err(error) => return Err(error.into()),
        };
        let mut rows = Vec::new();
        for row in table.iter()? {
            let (key, value) = row?;
            rows.push((key.value().to_owned(), serde_json::from_slice(value.value())?));
        }
        Ok(rows)
    }

    /// Reads one row.
    pub fn row<T: DeserializeOwned>(&self, table: Rows, key: &str) -> Result<Option<T>> {
        let reading = self.database.begin_read()?;
        let table = match reading.open_table(table) {
            Ok(table) => table,
            Err(redb::TableError::TableDoesNotExist(_)) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let row = table.get(key)?;
        row.map(|row| Ok(serde_json::from_slice(row.value())?)).transpose()
    }
}

/// An open write transaction.
pub struct Transaction(WriteTransaction);

impl Transaction {
    /// Reads a row.
    pub fn get<T: DeserializeOwned>(&self, table: Rows, key: &str) -> Result<Option<T>> {
        let table = self.0.open_table(table)?;
        let row = table.get(key)?;
        row.map(|row| Ok(serde_json::from_slice(row.value())?)).transpose()
    }

    /// Writes a row.
    pub fn put(&self, table: Rows, key: &str, row: &impl Serialize) -> Result<()> {
        let bytes = serde_json::to_vec(row)?;
        self.0.open_table(table)?.insert(key, bytes.as_slice())?;
        Ok(())
    }

    /// Removes a row.
    pub fn remove(&self, table: Rows, key: &str) -> Result<()> {
        self.0.open_table(table)?.remove(key)?;
        Ok(())
    }

    /// Returns the number of rows.
    pub fn count(&self, table: Rows) -> Result<u64> {
        use redb::ReadableTableMetadata;
        Ok(self.0.open_table(table)?.len()?)
    }

    /// Adds an event to the inbox. Returns false if it was already there, in which case the caller
    /// must not apply it again.
    pub fn add_to_inbox(&self, event: Option<&EventId>) -> Result<bool> {
        let event =
            event.context("the event has no id: its producer must set CloudEvents attributes")?;
        let key = format!("{} {}", event.source, event.id);
        Ok(self.0.open_table(INBOX)?.insert(key.as_str(), ())?.is_none())
    }
}
