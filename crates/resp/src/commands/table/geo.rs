//! Commands on geospatial indexes.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("geoadd", -5, &[Write, DenyOom], Geo).over(ONE_KEY, Scope::Key).says("key [NX|XX] [CH] longitude latitude member [longitude latitude member ...]", "Sets the positions of members and returns how many are new."),
    command("geodist", -4, &[ReadOnly], Geo).over(ONE_KEY, Scope::Key).says("key member1 member2 [M|KM|FT|MI]", "Returns the distance between two members."),
    command("geohash", -2, &[ReadOnly], Geo).over(ONE_KEY, Scope::Key).says("key [member ...]", "Returns the geohashes of members."),
    command("geopos", -2, &[ReadOnly], Geo).over(ONE_KEY, Scope::Key).says("key [member ...]", "Returns the longitudes and latitudes of members."),
    command("georadius", -6, &[Write, DenyOom], Geo).over(ONE_KEY, Scope::Partition).says("key longitude latitude radius M|KM|FT|MI [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH] [STORE key | STOREDIST key]", "Returns or stores the members in a circle."),
    command("georadius_ro", -6, &[ReadOnly], Geo).over(ONE_KEY, Scope::Key).says("key longitude latitude radius M|KM|FT|MI [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]", "The read-only form of `GEORADIUS`."),
    command("georadiusbymember", -5, &[Write, DenyOom], Geo).over(ONE_KEY, Scope::Partition).says("key member radius M|KM|FT|MI [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH] [STORE key | STOREDIST key]", "Returns or stores the members in a circle around a member."),
    command("georadiusbymember_ro", -5, &[ReadOnly], Geo).over(ONE_KEY, Scope::Key).says("key member radius M|KM|FT|MI [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]", "The read-only form of `GEORADIUSBYMEMBER`."),
    command("geosearch", -7, &[ReadOnly], Geo).over(ONE_KEY, Scope::Key).says("key <FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius M|KM|FT|MI | BYBOX width height M|KM|FT|MI> [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]", "Returns the members in a circle or a box."),
    command("geosearchstore", -8, &[Write, DenyOom], Geo).over(TWO_KEYS, Scope::Partition).says("destination source <FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius M|KM|FT|MI | BYBOX width height M|KM|FT|MI> [ASC|DESC] [COUNT count [ANY]] [STOREDIST]", "Stores the result of `GEOSEARCH`."),
];
