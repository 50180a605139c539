//! Flags of `run` and `try` that configure the system under test.

use crate::{diagnostic::Diagnostic, scenario::TestFile};

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Settings {
    /// A setting of the system
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    set: Vec<(String, serde_json::Value)>,
    /// The command of a Maelstrom node; for another system, the directory of its programs
    #[arg(long, value_name = "COMMAND", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(super) bin: Option<String>,
}

impl Settings {
    pub(super) fn apply(&self, test: &mut TestFile) -> Result<(), Diagnostic> {
        let system = &mut test.scenario.system;
        let Some(declared) = &mut system.declared else {
            return match (&self.bin, self.set.first()) {
                (Some(_), _) => {
                    Err(format!("`--bin` needs `--system`: {} is this program itself", system.name))
                }
                (_, Some((name, _))) => Err(format!("{} has no setting `{name}`", system.name)),
                _ => Ok(()),
            }
            .map_err(Diagnostic::plain);
        };
        for (name, value) in &self.set {
            declared.set(name, value.clone()).map_err(Diagnostic::plain)?;
        }
        if let Some(bin) = &self.bin {
            declared.run(bin).map_err(Diagnostic::plain)?;
            test.mark("system.path");
        }
        Ok(())
    }
}

/// `NAME=VALUE`, with the value as in a test file.
fn setting(text: &str) -> Result<(String, serde_json::Value), String> {
    let (name, value) = text.split_once('=').ok_or("it must be NAME=VALUE")?;
    serde_yaml::from_str(value).map(|value| (name.to_owned(), value)).map_err(|e| e.to_string())
}
