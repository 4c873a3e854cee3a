//! Configures the kind cluster to give its pods and Services either IPv4 addresses or only IPv6
//! addresses.

use anyhow::{Result, bail};

/// The IP family of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IpFamily {
    V4,
    V6,
}

impl IpFamily {
    /// Returns the family selected by `FLIN_IP_FAMILY`.
    pub(crate) fn chosen() -> Result<Self> {
        let choice = std::env::var("FLIN_IP_FAMILY").unwrap_or_default();
        match choice.to_lowercase().as_str() {
            "" | "ipv4" => Ok(Self::V4),
            "ipv6" => Ok(Self::V6),
            _ => bail!("FLIN_IP_FAMILY is `{choice}`: say `ipv4` or `ipv6`"),
        }
    }

    /// Returns the host address where the example's NodePorts are reachable.
    pub(crate) fn loopback(self) -> std::net::IpAddr {
        match self {
            Self::V4 => std::net::Ipv4Addr::LOCALHOST.into(),
            Self::V6 => std::net::Ipv6Addr::LOCALHOST.into(),
        }
    }

    /// Adapts the contents of `kind-config.yaml` to this IP family.
    pub(crate) fn kind_config(self, config: &str) -> String {
        match self {
            Self::V4 => config.to_owned(),
            Self::V6 => config
                .replace("networking:", "networking:\n  ipFamily: ipv6")
                .replace("listenAddress: 127.0.0.1", "listenAddress: '::1'"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_cluster_publishes_its_ports_on_the_ipv6_loopback() {
        let config = IpFamily::V6.kind_config(include_str!("../../kind-config.yaml"));
        let config: serde_json::Value = serde_yaml::from_str(&config).unwrap();
        assert_eq!(config["networking"]["ipFamily"], "ipv6");
        let ports = config["nodes"][0]["extraPortMappings"].as_array().unwrap();
        assert_eq!(ports.iter().map(|port| &port["listenAddress"]).collect::<Vec<_>>(), ["::1"; 2]);
    }
}
