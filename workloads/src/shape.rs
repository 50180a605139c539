//! How popular keys are, and how large values are.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::{fmt, ops::RangeInclusive, str::FromStr};

/// How operations are spread over the keys in use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
#[non_exhaustive]
pub enum Distribution {
    /// Evenly.
    #[default]
    Uniform,
    /// The key of rank `r` is picked in proportion to `1 / r^exponent`.
    Zipfian(f64),
}

/// The exponent that YCSB uses.
const EXPONENT: f64 = 0.99;

impl Distribution {
    /// Whether it is the default.
    pub fn is_uniform(&self) -> bool {
        *self == Distribution::Uniform
    }
}

impl FromStr for Distribution {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once(':').map_or((text, None), |(name, exponent)| (name, Some(exponent))) {
            ("uniform", None) => Ok(Distribution::Uniform),
            ("zipfian" | "zipf", None) => Ok(Distribution::Zipfian(EXPONENT)),
            ("zipfian" | "zipf", Some(exponent)) => match exponent.trim().parse() {
                Ok(exponent) if exponent > 0.0 && exponent <= 10.0 => Ok(Distribution::Zipfian(exponent)),
                _ => Err(format!("the exponent `{exponent}` must be a number above 0, and at most 10")),
            },
            _ => {
                Err(format!("`{text}` is not a key distribution; write uniform, zipfian or zipfian:EXPONENT"))
            }
        }
    }
}

impl TryFrom<String> for Distribution {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Distribution> for String {
    fn from(distribution: Distribution) -> String {
        match distribution {
            Distribution::Uniform => "uniform".to_owned(),
            Distribution::Zipfian(exponent) => format!("zipfian:{exponent}"),
        }
    }
}

/// The length of each value that is written, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueSize(usize);

impl ValueSize {
    const RANGE: RangeInclusive<usize> = 16..=1 << 20;

    /// The number of bytes.
    pub fn bytes(self) -> usize {
        self.0
    }
}

impl FromStr for ValueSize {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
        let unit = match &*unit.trim().to_ascii_lowercase() {
            "" | "b" => Some(1),
            "kb" => Some(1_000),
            "kib" => Some(1 << 10),
            "mb" => Some(1_000_000),
            "mib" => Some(1 << 20),
            _ => None,
        };
        let bytes =
            number.parse::<usize>().ok().zip(unit).and_then(|(number, unit)| number.checked_mul(unit));
        bytes.filter(|bytes| Self::RANGE.contains(bytes)).map(ValueSize).ok_or_else(|| {
            format!("`{text}` is not a value size from 16 B to 1 MiB; write for example 256, 1kB or 4KiB")
        })
    }
}

impl Serialize for ValueSize {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ValueSize {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;
        impl de::Visitor<'_> for Either {
            type Value = ValueSize;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a size such as 256, 1kB or 4KiB")
            }

            fn visit_u64<E: de::Error>(self, bytes: u64) -> Result<ValueSize, E> {
                self.visit_str(&bytes.to_string())
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<ValueSize, E> {
                text.parse().map_err(E::custom)
            }
        }
        deserializer.deserialize_any(Either)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Keys, WorkloadSpec};
    use rand::SeedableRng;

    #[test]
    fn sizes_and_distributions_are_read_or_refused() {
        let sizes = ["256", "1kB", "4 KiB", "1MiB", "15", "2MB", "1.5kB", "1k", "-1", ""];
        let bytes = sizes.map(|text| text.parse().map_or(0, ValueSize::bytes));
        assert_eq!(bytes, [256, 1_000, 4_096, 1 << 20, 0, 0, 0, 0, 0, 0]);
        assert_eq!("zipfian:1.2".parse(), Ok(Distribution::Zipfian(1.2)));
        for wrong in ["normal", "zipfian:0", "zipfian:nan", "uniform:1"] {
            assert!(wrong.parse::<Distribution>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn zipfian_keys_are_picked_in_inverse_proportion_to_their_rank() {
        let mut keys = Keys::new(&WorkloadSpec { keys: 100, ops_per_key: u32::MAX, ..Default::default() });
        keys.distribute(Distribution::Zipfian(1.0));
        let (rng, mut counts) = (&mut rand_chacha::ChaCha8Rng::seed_from_u64(1), [0.0; 100]);
        (0..100_000).for_each(|_| counts[keys.pick(rng) as usize] += 1.0);
        let harmonic: f64 = (1..=100).map(|rank| 1.0 / f64::from(rank)).sum();
        for rank in [1, 2, 10] {
            let ratio = counts[rank - 1] / (100_000.0 / harmonic / rank as f64);
            assert!((0.92..1.08).contains(&ratio), "rank {rank}: {ratio}");
        }
    }
}
