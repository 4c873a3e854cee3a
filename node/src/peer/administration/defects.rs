//! Describes a node's defects in human-readable form, each with its remedy.

use flin_proto::admin::Defect;
use flin_proto::peer::Defects;

/// Describes the `defects` of the node called `name`, most severe first.
pub(super) fn describe(name: &str, defects: &Defects) -> Vec<Defect> {
    let Defects { damage, differs, clock_skew_ms, time_ahead_ms } = defects;
    let mut described = Vec::new();
    let mut add = |reason: &str, problem: String, remedy: &str| {
        described.push(Defect { reason: reason.into(), message: format!("{problem}: {remedy}") });
    };

    if *differs {
        let problem = format!("{name} has computed a different result from its leader");
        let remedy = "replace its volume, or replace the leader's volume first if all followers \
            report this. If a disk was restored from a snapshot, copy all volumes first: this node \
            may have the only copy of some writes";
        add("ReplicaDiffers", problem, remedy);
    }
    if !damage.is_empty() {
        let remedy = "it repairs itself once the other replicas form an up-to-date majority. If no \
            such majority is left, stop the damaged nodes and run `flin cluster recover`";
        add("DataDamaged", format!("{name} cannot read a file ({damage})"), remedy);
    }
    if *time_ahead_ms > 0 {
        let ahead = format_rough_duration(*time_ahead_ms);
        let problem =
            format!("partitions that {name} leads are {ahead} ahead, and nothing expires in them");
        add("TimeAhead", problem, "correct the clocks, then run `flin cluster reset-time`");
    }
    if *clock_skew_ms != 0 {
        let skew = format_rough_duration(clock_skew_ms.unsigned_abs());
        let side = if *clock_skew_ms > 0 { "ahead of" } else { "behind" };
        let problem = format!("the clock of {name} is {skew} {side} the other nodes' clocks");
        add("ClockSkew", problem, "correct it");
    }
    described
}

/// Formats a duration coarsely. The operator rewrites the status whenever a message changes, so the
/// text should change rarely.
fn format_rough_duration(ms: u64) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "hours"), (60_000, "minutes")];
    let (unit_ms, unit) =
        units.into_iter().find(|(unit_ms, _)| ms >= 2 * unit_ms).unwrap_or((1_000, "seconds"));
    format!("about {} {unit}", ms.saturating_add(unit_ms / 2) / unit_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_defect_has_its_reason_and_names_the_node() {
        assert_eq!(describe("n1", &Defects::default()), []);
        let all = Defects {
            damage: "a wrong checksum".into(),
            differs: true,
            clock_skew_ms: -89_990,
            time_ahead_ms: 86_399_000,
        };
        let described = describe("n1", &all);
        let reasons: Vec<_> = described.iter().map(|defect| defect.reason.as_str()).collect();
        assert_eq!(reasons, ["ReplicaDiffers", "DataDamaged", "TimeAhead", "ClockSkew"]);
        assert!(described.iter().all(|defect| defect.message.contains("n1")), "{described:?}");
        assert!(described[2].message.contains("about 24 hours ahead"), "{described:?}");
        assert!(described[3].message.contains("about 90 seconds behind"), "{described:?}");
    }
}
