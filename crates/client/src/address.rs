//! Parses connection URLs into node addresses.

use std::path::{Path, PathBuf};

use redis::{
    Client, ConnectionAddr, ConnectionInfo, ErrorKind, IntoConnectionInfo, RedisResult,
    TlsCertificates,
};

use crate::error::{Error, Result};

/// A node's address, with the credentials and CAs needed to connect to it.
#[derive(Clone)]
pub(crate) struct Address {
    pub(crate) info: ConnectionInfo,
    /// The file with the CAs to trust. `None` if TLS is off or the system's CAs are used.
    ca_file: Option<PathBuf>,
}

impl Address {
    /// Parses one or more URLs of the form `scheme://user:password@host:port,host:port`, separated
    /// by commas, into one address per host.
    pub(crate) fn parse_all(urls: &str, ca_file: Option<&Path>) -> Result<Vec<Address>> {
        // A password may contain a comma, so a list is only split where the next URL begins.
        let next = [",redis://", ",rediss://"].iter().filter_map(|start| urls.find(start)).min();
        let Some(comma) = next else { return Address::parse_hosts(urls, ca_file) };

        let mut addresses = Address::parse_hosts(&urls[..comma], ca_file)?;
        addresses.extend(Address::parse_all(&urls[comma + 1..], ca_file)?);
        Ok(addresses)
    }

    /// Parses one URL, which may list several hosts.
    fn parse_hosts(url: &str, ca_file: Option<&Path>) -> Result<Vec<Address>> {
        let (scheme, rest) = url
            .split_once("://")
            .ok_or_else(|| Error::Address("it looks like redis://:password@host:6380".into()))?;
        let (user, hosts) = rest.split_at(rest.rfind('@').map_or(0, |at| at + 1));
        let address = |host: &str| {
            let info = format!("{scheme}://{user}{host}").into_connection_info()?;
            Ok(Address { info, ca_file: ca_file.map(Path::to_owned) })
        };
        let addresses: RedisResult<_> = hosts.split(',').map(address).collect();
        addresses.map_err(|error| Error::Address(error.to_string()))
    }

    /// Returns the address of another node in the same cluster, with the same credentials and CAs.
    pub(crate) fn with_host(&self, host: String, port: u16) -> Address {
        let addr = match self.has_tls() {
            true => ConnectionAddr::TcpTls { host, port, insecure: false, tls_params: None },
            false => ConnectionAddr::Tcp(host, port),
        };
        Address { info: self.info.clone().set_addr(addr), ca_file: self.ca_file.clone() }
    }

    /// Returns a client for a single connection. The client trusts the current contents of the CA
    /// file.
    pub(crate) fn client(&self) -> RedisResult<Client> {
        if self.has_tls() {
            flin_tls::install_provider();
        }
        let Some(path) = &self.ca_file else { return Client::open(self.info.clone()) };
        let ca = flin_tls::read_ca_file(path)
            .map_err(|error| (ErrorKind::InvalidClientConfig, "TLS", error.to_string()))?;
        let certificates = TlsCertificates { client_tls: None, root_cert: Some(ca.into()) };
        Client::build_with_tls(self.info.clone(), certificates)
    }

    fn has_tls(&self) -> bool {
        matches!(self.info.addr(), ConnectionAddr::TcpTls { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(url: &str) -> Result<Vec<ConnectionInfo>> {
        Ok(Address::parse_all(url, None)?.into_iter().map(|address| address.info).collect())
    }

    #[test]
    fn hosts_share_the_password() {
        let found = addresses("redis://:secret@a:6380,b:7380").unwrap();
        let found: Vec<_> = found
            .iter()
            .map(|info| (info.addr().to_string(), info.redis_settings().password()))
            .collect();
        assert_eq!(found, [("a:6380".into(), Some("secret")), ("b:7380".into(), Some("secret"))]);
        assert_eq!(addresses("redis://[::1]:6380").unwrap()[0].addr().to_string(), "::1:6380");
    }

    #[test]
    fn each_url_in_a_list_has_its_own_password() {
        let found = addresses("redis://:se,cret@a:6380,redis://b:7380").unwrap();
        let found: Vec<_> = found
            .iter()
            .map(|info| (info.addr().to_string(), info.redis_settings().password()))
            .collect();
        assert_eq!(found, [("a:6380".into(), Some("se,cret")), ("b:7380".into(), None)]);
    }

    #[test]
    fn malformed_address_is_reported_without_the_password() {
        for url in ["a:6380", "http://:secret@a:1", "redis://:secret@", "redis://:secret@a:6380,"] {
            let Err(Error::Address(message)) = addresses(url) else { panic!("{url}") };
            assert!(!message.contains("secret"), "{message}");
        }
    }
}
