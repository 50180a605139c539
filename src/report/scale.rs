//! The axes of charts.

/// The values of an axis, from the lowest to the highest.
pub(crate) struct Scale {
    pub(crate) low: f64,
    pub(crate) high: f64,
    pub(crate) log: bool,
}

impl Scale {
    /// From 0 at the bottom to 1 at the top.
    pub(crate) fn place(&self, value: f64) -> f64 {
        let at = match self.log {
            true => (value.max(self.low) / self.low).ln() / (self.high / self.low).ln(),
            false => (value - self.low) / (self.high - self.low),
        };
        at.clamp(0.0, 1.0)
    }

    pub(crate) fn marks(&self) -> Vec<f64> {
        if self.log {
            let decades = self.low.log10().ceil() as i32..=self.high.log10().floor() as i32;
            return decades.map(|decade| 10f64.powi(decade)).collect();
        }
        let rough = self.high / 3.0;
        let decade = 10f64.powf(rough.log10().floor());
        let step = [1.0, 2.0, 5.0, 10.0].into_iter().map(|n| n * decade).find(|step| *step >= rough);
        let step = step.unwrap_or(rough).max(1.0);
        (0..=(self.high / step) as usize).map(|i| i as f64 * step).collect()
    }
}
