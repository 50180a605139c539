//! How much worse a figure may become before that counts as a regression. Pure.

use super::figure::Kind;
use std::str::FromStr;

/// One item of `--margin`, such as `15%`, `p99=100%` or `cpu=none`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Margin {
    /// `None` stands for all kinds but errors.
    kind: Option<Kind>,
    /// Infinite for `none`.
    share: f64,
}

impl FromStr for Margin {
    type Err = String;

    fn from_str(text: &str) -> Result<Margin, String> {
        let (name, value) =
            text.split_once('=').map_or((None, text), |(name, value)| (Some(name.trim()), value));
        let kind = match name {
            None => None,
            Some("p50" | "median") => Some(Kind::P50),
            Some("p99") => Some(Kind::P99),
            Some("mean") => Some(Kind::Mean),
            Some("errors") => Some(Kind::Errors),
            Some("throughput") => Some(Kind::Throughput),
            Some("cpu") => Some(Kind::Cpu),
            Some(name) => {
                return Err(format!(
                    "there is no figure `{name}`; use p50, p99, mean, errors, throughput or cpu"
                ));
            }
        };
        let percent = value.trim().strip_suffix('%').and_then(|number| number.trim().parse::<f64>().ok());
        match percent.filter(|percent| *percent > 0.0 && percent.is_finite()) {
            Some(percent) => Ok(Margin { kind, share: percent / 100.0 }),
            None if value.trim() == "none" && kind.is_some() => Ok(Margin { kind, share: f64::INFINITY }),
            None => Err("write a percentage above zero, such as 15% or p99=100%, or cpu=none".to_owned()),
        }
    }
}

/// The margins of all kinds of figure.
#[derive(Clone, Debug)]
pub(crate) struct Margins {
    given: Vec<Margin>,
    /// The default for medians and throughput.
    pub(super) usual: f64,
}

impl Default for Margins {
    fn default() -> Margins {
        Margins { given: Vec::new(), usual: 0.1 }
    }
}

impl Margins {
    pub(crate) fn new(given: &[Margin]) -> Result<Margins, &'static str> {
        if (1..given.len()).any(|at| given[..at].iter().any(|earlier| earlier.kind == given[at].kind)) {
            return Err("`--margin` gives two margins for the same figure");
        }
        Ok(Margins { given: given.to_vec(), ..Margins::default() })
    }

    fn given(&self, kind: Option<Kind>) -> Option<f64> {
        self.given.iter().find(|margin| margin.kind == kind).map(|margin| margin.share)
    }

    /// The kinds that the user has asked for by name.
    pub(super) fn required(&self) -> impl Iterator<Item = Kind> {
        self.given.iter().filter_map(|margin| margin.kind).filter(|kind| self.requires(*kind))
    }

    /// Whether the user has asked for this kind by name.
    pub(super) fn requires(&self, kind: Kind) -> bool {
        self.given(Some(kind)).is_some_and(f64::is_finite)
    }

    /// The margin of a figure whose value in the base is `base`. `None` if it is not to be judged.
    pub(super) fn of(&self, kind: Kind, base: f64) -> Option<f64> {
        let general = self.given(None);
        let default = match kind {
            Kind::P50 | Kind::Throughput => general.unwrap_or(self.usual),
            Kind::P99 => general.unwrap_or(0.5),
            // Whatever is allowed for a percentile is allowed for the mean too.
            Kind::Mean => self
                .of(Kind::P50, base)
                .zip(self.of(Kind::P99, base))
                .map_or(f64::INFINITY, |(p50, p99)| p50.max(p99)),
            Kind::Cpu => general.unwrap_or(0.2),
            // Where many transactions abort by design, their share varies by more than one point.
            Kind::Errors => (base / 5.0).max(0.01),
        };
        Some(self.given(Some(kind)).unwrap_or(default)).filter(|share| share.is_finite())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn margins(text: &str) -> Option<Margins> {
        Margins::new(&text.split(',').map(|item| item.parse().ok()).collect::<Option<Vec<_>>>()?).ok()
    }

    #[test]
    fn a_named_margin_overrides_the_general_one_and_mistakes_are_refused() {
        let all = margins("p99=100%, 5 %,cpu=none").unwrap();
        let kinds = [Kind::P50, Kind::P99, Kind::Cpu, Kind::Errors];
        assert_eq!(kinds.map(|kind| all.of(kind, 0.0)), [Some(0.05), Some(1.0), None, Some(0.01)]);
        for wrong in ["10", "0%", "-5%", "nan%", "inf%", "none", "p95=1%", "p50=1%,median=2%", ""] {
            assert!(margins(wrong).is_none(), "{wrong}");
        }
    }
}
