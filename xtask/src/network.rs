//! Isolates a cluster of our own node image: no traffic from it may leave the machine.
//!
//! Private networks that the machine has no route to become unreachable (its resolver excepted),
//! traffic of containers is not forwarded, and pods have no default route (in the node image's
//! entrypoint). With kind's public node image none of this is done.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};

use crate::docker::docker;
use crate::ip_family::IpFamily;
use crate::shell::{is_root, run};
use crate::workspace::Workspace;

/// The networks that private machines use.
const PRIVATE: [&str; 3] = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"];
/// The network of kind, by the name that kind looks for.
const NETWORK: &str = "kind";
/// Its IPv6 addresses, as kind would choose them.
const IPV6_SUBNET: &str = "fc00:f853:ccd:e793::/64";

/// Isolates the cluster and creates the Docker network. Does nothing when that is done.
pub(crate) fn isolate(workspace: &Workspace) -> Result<()> {
    if !is_root() {
        bail!(
            "a cluster of our own node image is isolated from the network, which takes root: run \
             this as root, or set FLIN_NODE_IMAGE=public where kind's public node image can be \
             pulled"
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

/// Removes the rules that [`isolate`] put up, and the network.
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
            _ => bail!("{} holds a line that was not written here: {line}", record.display()),
        }
    }
    std::fs::remove_file(&record).with_context(|| format!("remove {}", record.display()))
}

fn block_private_routes(workspace: &Workspace) -> Result<()> {
    let gateway = run("ip").args(["-4", "route", "show", "default"]).output()?;
    let resolvers = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    if let Some(gateway) = word_after(&gateway, "via") {
        for resolver in private_resolvers(&resolvers) {
            // A resolver on a network that the machine is part of has its route already.
            let found = run("ip").args(["route", "get", &resolver.to_string()]).output()?;
            if word_after(&found, "via") == Some(gateway) {
                add_route(workspace, &format!("{resolver}/32 via {gateway}"))?;
            }
        }
    }
    PRIVATE.iter().try_for_each(|net| add_route(workspace, &format!("unreachable {net}")))
}

/// Adds a route unless there is one for exactly this destination, and remembers it.
fn add_route(workspace: &Workspace, route: &str) -> Result<()> {
    let words: Vec<&str> = route.split(' ').collect();
    let destination = if words[0] == "unreachable" { words[1] } else { words[0] };
    if !run("ip").args(["route", "show", "exact", destination]).output()?.is_empty() {
        return Ok(());
    }
    run("ip").args(["route", "add"]).args(&words).quiet()?;
    remember(workspace, &format!("route {route}"))
}

fn block_forwarding(workspace: &Workspace) -> Result<()> {
    let route = run("ip").args(["-4", "route", "show", "default"]).output()?;
    let Some(device) = word_after(&route, "dev") else { return Ok(()) };
    let rule = ["DOCKER-USER", "-o", device, "-j", "REJECT"];
    if run("iptables").arg("-C").args(rule).succeeds() {
        return Ok(());
    }
    run("iptables").arg("-I").args(rule).quiet()?;
    remember(workspace, &format!("reject {device}"))
}

/// Docker has no chain for IPv6, and forwards everything.
fn block_ipv6_forwarding(workspace: &Workspace) -> Result<()> {
    let rule = ["FORWARD", "-s", "fc00::/7", "!", "-o", "br-+", "-j", "REJECT"];
    if run("ip6tables").arg("-C").args(rule).succeeds() {
        return Ok(());
    }
    run("ip6tables").arg("-I").args(rule).quiet()?;
    remember(workspace, &format!("reject6 {}", rule.join(" ")))
}

/// Docker would pick a subnet itself, but it refuses subnets that have a route.
fn make_network(family: IpFamily) -> Result<()> {
    if docker().args(["network", "inspect", NETWORK]).succeeds() {
        return Ok(());
    }
    let ipv6: &[&str] = match family {
        IpFamily::V4 => &[],
        IpFamily::V6 => &["--ipv6", "--subnet", IPV6_SUBNET],
    };
    let mut last = None;
    for second in 18..32 {
        let made = docker()
            .args(["network", "create", "--driver", "bridge"])
            .args(["--subnet", &format!("172.{second}.0.0/16")])
            .args(ipv6)
            .args(["--opt", "com.docker.network.bridge.enable_ip_masquerade=false"])
            .args(["--opt", "com.docker.network.driver.mtu=1500"])
            .arg(NETWORK)
            .quiet();
        match made {
            Ok(()) => return Ok(()),
            Err(error) => last = Some(error),
        }
    }
    Err(last.context("no subnet was tried")?.context("make the Docker network of kind"))
}

fn record(workspace: &Workspace) -> PathBuf {
    workspace.cache.join("docker/fences")
}

fn remember(workspace: &Workspace, line: &str) -> Result<()> {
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

/// The name servers of `resolv.conf` that live in a private network.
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
