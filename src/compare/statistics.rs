//! Confidence intervals for the difference between two sets of runs. Pure.
//!
//! They use trimmed means, so that a few disturbed runs neither shift nor widen an interval much: Tukey and
//! McLaughlin's t interval for pairs, and Yuen's for independent runs.

use statrs::{
    distribution::{ContinuousCDF, StudentsT},
    function::factorial::binomial,
};

/// Fewer pairs may all be disturbed on the same side by chance, so they get no interval.
pub(super) const MIN_PAIRS: usize = 5;
/// Likewise, independent runs need this many ways to be divided between the sides. Six against six have 924.
const MIN_DIVISIONS: f64 = 600.0;

/// The probabilities with which the true difference may lie outside an interval.
#[derive(Clone, Copy, Debug)]
pub(super) struct Risk {
    /// Below it, which can make a false alarm.
    pub(super) alarm: f64,
    /// Above it, which can pass a regression.
    pub(super) miss: f64,
}

impl Risk {
    pub(super) const fn both(risk: f64) -> Risk {
        Risk { alarm: risk, miss: risk }
    }

    /// The risk for each of several figures. Any one of them raises an alarm, so they share that risk. A pass needs
    /// all of them, including the one that has regressed, so more figures do not make a wrong pass more likely.
    pub(super) fn for_each_of(self, figures: usize) -> Risk {
        Risk { alarm: self.alarm / figures.max(1) as f64, ..self }
    }
}

/// A difference with its uncertainty.
#[derive(Clone, Copy, Debug)]
pub(super) struct Estimate {
    pub(super) value: f64,
    /// The square of the standard error.
    variance: f64,
    degrees_of_freedom: f64,
}

impl Estimate {
    /// The trimmed mean of at least two values.
    pub(super) fn of(values: &[f64]) -> Option<Estimate> {
        let all = Some(sorted(values)).filter(|all| all.len() > 1)?;
        let cut = all.len().saturating_sub(3) / 4;
        let kept = &all[cut..all.len() - cut];
        let winsorised = Vec::from_iter(all.iter().map(|value| value.clamp(kept[0], kept[kept.len() - 1])));
        let (centre, count) = (mean(&winsorised), kept.len() as f64);
        let squares: f64 = winsorised.iter().map(|value| (value - centre).powi(2)).sum();
        Some(Estimate {
            value: mean(kept),
            variance: squares / (count * (count - 1.0)),
            degrees_of_freedom: count - 1.0,
        })
    }

    /// `new` minus `base`, if there are enough independent runs.
    pub(super) fn between(base: &[f64], new: &[f64]) -> Option<Estimate> {
        if binomial((base.len() + new.len()) as u64, base.len() as u64) < MIN_DIVISIONS {
            return None;
        }
        let (base, new) = (Estimate::of(base)?, Estimate::of(new)?);
        let variance = base.variance + new.variance;
        let part = |side: Estimate| (side.variance / variance).powi(2) / side.degrees_of_freedom;
        let degrees_of_freedom = if variance > 0.0 { 1.0 / (part(base) + part(new)) } else { 1.0 };
        Some(Estimate { value: new.value - base.value, variance, degrees_of_freedom })
    }

    pub(super) fn interval(&self, risk: Risk) -> (f64, f64) {
        let student =
            StudentsT::new(0.0, 1.0, self.degrees_of_freedom).expect("two values have a degree of freedom");
        let width = |risk: f64| student.inverse_cdf(1.0 - risk) * self.variance.sqrt();
        (self.value - width(risk.alarm), self.value + width(risk.miss))
    }

    /// How many times as many runs would probably move `limit` out of the interval. `None` if a thousand would not.
    pub(super) fn factor_to_decide(&self, limit: f64, risk: Risk) -> Option<f64> {
        (0..=31).map(|step| 1.25_f64.powi(step)).find(|factor| {
            let (variance, degrees_of_freedom) = (self.variance / factor, self.degrees_of_freedom * factor);
            let (low, high) = Estimate { variance, degrees_of_freedom, ..*self }.interval(risk);
            // The next estimate may be a standard error closer to the limit.
            low - variance.sqrt() > limit || high + variance.sqrt() <= limit
        })
    }
}

/// The trimmed mean, or the median of so few values that none would be trimmed.
pub(super) fn typical(values: &[f64]) -> Option<f64> {
    let all = sorted(values);
    match all.len() {
        0 => None,
        count @ 1..MIN_PAIRS => Some(mean(&all[(count - 1) / 2..=count / 2])),
        _ => Estimate::of(&all).map(|estimate| estimate.value),
    }
}

fn sorted(values: &[f64]) -> Vec<f64> {
    let mut all = values.to_vec();
    all.sort_by(f64::total_cmp);
    all
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: [f64; 11] = [2.1, 2.4, 1.9, 2.2, 9.0, 2.0, 2.3, 2.6, 1.7, 2.5, 2.2];
    const NEW: [f64; 11] = [2.9, 3.6, 2.2, 3.1, 2.7, 3.3, 0.4, 4.0, 2.8, 3.0, 7.5];

    /// The oracles are SciPy's `ttest_1samp`, and `ttest_ind` with `trim=0.2` and unequal variances.
    #[test]
    fn intervals_are_those_of_scipy() {
        for (estimate, expected) in [
            (Estimate::of(&NEW[..6]), (2.45398, 3.47935)),
            (Estimate::between(&BASE, &NEW), (0.34382, 1.28475)),
        ] {
            let (low, high) = estimate.unwrap().interval(Risk::both(0.025));
            assert!((low - expected.0).abs() < 1e-4 && (high - expected.1).abs() < 1e-4, "{low} to {high}");
        }
    }

    #[test]
    fn few_runs_have_no_interval_and_equal_ones_have_an_exact_one() {
        assert!(Estimate::between(&BASE[..5], &NEW[..5]).is_none());
        assert_eq!(Estimate::between(&[1.0; 6], &[3.0; 6]).unwrap().interval(Risk::both(1e-6)), (2.0, 2.0));
        assert_eq!(typical(&[1.0, 90.0, 2.0]), Some(2.0));
    }
}
