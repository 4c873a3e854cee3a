//! Tests for the advice about hot and oversized keys.

use super::*;

#[test]
fn advice_names_a_hot_key_and_a_family_that_outgrows_its_node() {
    let mut cluster = Loaded::new(64, 6, 1);
    cluster.simulation.state.key_families = "bull:*:".parse().unwrap();
    cluster.partitions[3].operations = 5_000.0;
    cluster.partitions[3].dominant_name = Some(b"counter\n".to_vec());
    cluster.partitions[9].bytes = 60 * GIB;
    cluster.partitions[9].dominant_name = Some(b"bull:mails:".to_vec());

    let hints = advice(&cluster.simulation.state, &cluster.usage(), true);
    assert!(hints[0].starts_with(r#"the key or hash tag "counter\n" receives most"#), "{hints:?}");
    assert!(hints[1].starts_with(r#"the key family "bull:mails:" uses more"#), "{hints:?}");

    let hidden = advice(&cluster.simulation.state, &cluster.usage(), false).concat();
    assert!(hidden.starts_with("one key or key family in partition "), "{hidden}");
    assert!(!hidden.contains("counter") && !hidden.contains("bull"), "{hidden}");
}
