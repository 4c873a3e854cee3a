//! Isolates a cluster that runs our own node image, so that none of its traffic can leave the host.
//!
//! Private networks that the host has no specific route to become unreachable (except for the
//! host's DNS resolver), container traffic is not forwarded, and the node image's entrypoint leaves
//! pods without a default route. None of this applies to clusters that run kind's public node
//! image.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};

use crate::docker::docker;
use crate::ip_family::IpFamily;
use crate::shell::{is_root, run};
use crate::workspace::Workspace;

/// The private IPv4 address ranges.
const PRIVATE: [&str; 3] = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"];
/// The name of the Docker network that kind expects.
const NETWORK: &str = "kind";
/// The network's IPv6 subnet, which is the same one that kind would choose.
const IPV6_SUBNET: &str = "fc00:f853:ccd:e793::/64";

/// Isolates the cluster and creates the Docker network. Calling it again has no effect.
pub(crate) fn isolate(workspace: &Workspace) -> Result<()> {
    if !is_root() {
        bail!(
            "a cluster that uses our own node image is isolated from the network, which requires \
             root: run this as root, or set FLIN_NODE_IMAGE=public if kind's public node image can \
             be pulled"
        );
    }

    block_private_routes(workspace)?;
    block_forwarding(workspace)?;

    let family = IpFamily::chosen()?;
    make_network(family)?;
    if docker().args(["network", "inspect", "--format", "{{.EnableIPv6}}", NETWORK]).output()?
        == "true"
    {
        return block_ipv6_forwarding(workspace);
    }
    ensure!(
        family == IpFamily::V4,
        "the Docker network {NETWORK} has no IPv6: run `cargo xtask down` first"
    );
    Ok(())
}

/// Removes the Docker network and the rules that [`isolate`] added.
pub(crate) fn remove_isolation(workspace: &Workspace) -> Result<()> {
    docker().args(["network", "rm", NETWORK]).succeeds();

    let record = record(workspace);
    let Ok(lines) = std::fs::read_to_string(&record) else { return Ok(()) };
    for line in lines.lines() {
        match line.split_once(' ') {
            Some(("route", route)) => {
                run("ip").args(["route", "delete"]).args(route.split(' ')).succeeds();
            }
            Some(("reject", device)) => {
                run("iptables")
                    .args(["-D", "DOCKER-USER", "-o", device, "-j", "REJECT"])
                    .succeeds();
            }
            Some(("reject6", rule)) => {
                run("ip6tables").arg("-D").args(rule.split(' ')).succeeds();
            }
            _ => bail!("{} contains a line that xtask did not write: {line}", record.display()),
        }
    }

    std::fs::remove_file(&record).with_context(|| format!("remove {}", record.display()))
}

fn block_private_routes(workspace: &Workspace) -> Result<()> {
    let gateway = run("ip").args(["-4", "route", "show", "default"]).output()?;
    let resolvers = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    if let Some(gateway) = word_after(&gateway, "via") {
        for resolver in private_resolvers(&resolvers) {
            // A resolver on a directly connected network already has its own route.
            let found = run("ip").args(["route", "get", &resolver.to_string()]).output()?;
            if word_after(&found, "via") == Some(gateway) {
                add_route(workspace, &format!("{resolver}/32 via {gateway}"))?;
            }
        }
    }
    PRIVATE.iter().try_for_each(|net| add_route(workspace, &format!("unreachable {net}")))
}

/// Adds and records a route, unless a route to exactly this destination already exists.
fn add_route(workspace: &Workspace, route: &str) -> Result<()> {
    let words: Vec<&str> = route.split(' ').collect();
    let destination = if words[0] == "unreachable" { words[1] } else { words[0] };
    if !run("ip").args(["route", "show", "exact", destination]).output()?.is_empty() {
        return Ok(());
    }
    run("ip").args(["route", "add"]).args(&words).quiet()?;
    append_to_record(workspace, &format!("route {route}"))
}

fn block_forwarding(workspace: &Workspace) -> Result<()> {
    let route = run("ip").args(["-4", "route", "show", "default"]).output()?;
    let Some(device) = word_after(&route, "dev") else { return Ok(()) };
    let rule = ["DOCKER-USER", "-o", device, "-j", "REJECT"];
    if run("iptables").arg("-C").args(rule).succeeds() {
        return Ok(());
    }
    run("iptables").arg("-I").args(rule).quiet()?;
    append_to_record(workspace, &format!("reject {device}"))
}

/// Blocks IPv6 forwarding in the `FORWARD` chain, because Docker has no chain for IPv6 and forwards
/// everything.
fn block_ipv6_forwarding(workspace: &Workspace) -> Result<()> {
    let rule = ["FORWARD", "-s", "fc00::/7", "!", "-o", "br-+", "-j", "REJECT"];
    if run("ip6tables").arg("-C").args(rule).succeeds() {
        return Ok(());
    }
    run("ip6tables").arg("-I").args(rule).quiet()?;
    append_to_record(workspace, &format!("reject6 {}", rule.join(" ")))
}

/// Creates the Docker network with an explicit subnet. Docker would normally pick a subnet, but it
/// rejects subnets that already have a route.
fn make_network(family: IpFamily) -> Result<()> {
    if docker().args(["network", "inspect", NETWORK]).succeeds() {
        return Ok(());
    }

    let ipv6: &[&str] = match family {
        IpFamily::V4 => &[],
        IpFamily::V6 => &["--ipv6", "--subnet", IPV6_SUBNET],
    };

    let mut last_error = None;
    for second_octet in 18..32 {
        let result = docker()
            .args(["network", "create", "--driver", "bridge"])
            .args(["--subnet", &format!("172.{second_octet}.0.0/16")])
            .args(ipv6)
            .args(["--opt", "com.docker.network.bridge.enable_ip_masquerade=false"])
            .args(["--opt", "com.docker.network.driver.mtu=1500"])
            .arg(NETWORK)
            .quiet();
        match result {
            Ok(()) => return Ok(()),
            Err(error) => last_error = Some(error),
        }
    }
    Err(last_error.context("no subnet was tried")?.context("create kind's Docker network"))
}

fn record(workspace: &Workspace) -> PathBuf {
    workspace.cache.join("docker/fences")
}

fn append_to_record(workspace: &Workspace, line: &str) -> Result<()> {
    let path = record(workspace);
    let mut lines = std::fs::read_to_string(&path).unwrap_or_default();
    if !lines.lines().any(|known| known == line) {
        lines.push_str(line);
        lines.push('\n');
        std::fs::write(&path, lines).with_context(|| format!("write {}", path.display()))?;
    }
    Ok(())
}

fn word_after<'a>(text: &'a str, word: &str) -> Option<&'a str> {
    text.split_whitespace().skip_while(|w| *w != word).nth(1)
}

/// Returns the name servers in `resolv.conf` that have a private address.
fn private_resolvers(resolv_conf: &str) -> Vec<Ipv4Addr> {
    resolv_conf
        .lines()
        .filter_map(|line| line.trim().strip_prefix("nameserver"))
        .filter_map(|rest| rest.trim().parse::<Ipv4Addr>().ok())
        .filter(Ipv4Addr::is_private)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_private_resolvers_need_a_route_of_their_own() {
        let conf = "# local\nnameserver 10.1.2.3\nnameserver 192.0.2.7\nnameserver fe80::1\n";
        assert_eq!(private_resolvers(conf), [Ipv4Addr::new(10, 1, 2, 3)]);
    }

    #[test]
    fn gateway_and_device_are_read() {
        let route = "default via 192.0.2.1 dev eth0 proto dhcp";
        assert_eq!(word_after(route, "via"), Some("192.0.2.1"));
        assert_eq!(word_after(route, "dev"), Some("eth0"));
        assert_eq!(word_after("", "dev"), None);
    }
}
