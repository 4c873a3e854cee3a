//! The connection to a node, including its address, TLS, credentials and per-call timeout.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::Args;
use clap::builder::FalseyValueParser;
use flin_proto::admin::admin_client::AdminClient;
use flin_proto::admin::catalog_client::CatalogClient;
use flin_proto::admin::{
    Backlog, Cluster, GetBacklogRequest, GetClusterRequest, ListPartitionsRequest, Partition,
};
use flin_proto::keys::keys_client::KeysClient;
use flin_proto::keys::queues_client::QueuesClient;
use flin_proto::keys::streams_client::StreamsClient;
use flin_tls::{CA_FILE, Connector, Mode, grpc_endpoint};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status};

use crate::failure::{Failure, Result, TLS_HINT};
use crate::port::{Port, with_port_offset};
use crate::redis_url::RedisUrl;

/// The timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a call. A node may spend 5 s looking for a leader and 10 s waiting for a
/// majority.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum response size. A node cuts off a list at about 4 MiB plus one more element, which
/// can be up to 16 MiB.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The environment variable that holds the path of a node's password file. The CLI uses it when it
/// runs in a node's pod.
const NODE_PASSWORD_FILE_VARIABLE: &str = "FLIN_CLIENT_PASSWORD_FILE";
/// The default value of a node's `tls_dir` setting.
const NODE_TLS_DIR: &str = "/etc/flin/tls";

/// The node to connect to, and the credentials to use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct Target {
    /// The gRPC port of any node, or the URL of its RESP port, which is one lower:
    /// `rediss://USER:PASSWORD@HOST:6380`
    #[arg(long, global = true, env = "FLIN_ADDRESS", hide_env_values = true)]
    #[arg(value_name = "HOST:PORT", default_value = "127.0.0.1:6381")]
    address: String,
    /// A file that contains the client password. By default, the password is read from
    /// FLIN_PASSWORD, REDISCLI_AUTH or the file named by FLIN_CLIENT_PASSWORD_FILE
    #[arg(long, global = true, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// The user to log in as, if not the default user
    #[arg(long = "user", global = true, env = "FLIN_USER", value_name = "NAME")]
    login: Option<String>,
    /// Connect with TLS, and trust the system's CAs
    #[arg(long, global = true, env = "FLIN_TLS", value_parser = FalseyValueParser::new())]
    tls: bool,
    /// Connect with TLS, and trust the CAs in this file
    #[arg(long, global = true, env = "FLIN_CA_FILE", value_name = "FILE")]
    ca_file: Option<PathBuf>,
    #[arg(skip)]
    url: Option<RedisUrl>,
}

impl Target {
    /// Splits the address into its components if it is a URL.
    ///
    /// # Errors
    /// Fails if the URL is malformed.
    pub(crate) fn resolve(self) -> Result<Target> {
        let Some(url) = RedisUrl::parse(&self.address)? else { return Ok(self) };
        let address = with_port_offset(&url.address, 1)
            .ok_or_else(|| Failure::Address(url.address.clone()))?;
        Ok(Target { address, ..self.with_url(url) })
    }

    /// Applies the TLS setting, user and password from `url`, if it specifies them.
    pub(crate) fn with_url(self, url: RedisUrl) -> Target {
        let tls = self.tls || url.has_tls;
        let login = url.user.clone().or(self.login);
        Target { tls, login, url: Some(url), ..self }
    }

    /// Returns the address of the gRPC port.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Returns the address of the same node's RESP port, which is one below the gRPC port.
    ///
    /// # Errors
    /// Returns [`Failure::Address`] if the address is malformed.
    pub(crate) fn resp_address(&self) -> Result<String> {
        with_port_offset(&self.address, -1).ok_or_else(|| Failure::Address(self.address.clone()))
    }

    /// Returns the user to log in as, or `None` for the default user.
    pub(crate) fn user(&self) -> Option<&str> {
        self.login.as_deref().filter(|user| !matches!(*user, "" | "default"))
    }

    /// Returns the [`password`] given by the options or the process environment.
    pub(crate) fn password(&self) -> Result<Option<String>> {
        password(self, |name| std::env::var(name).ok())
    }

    /// Returns a plain or TLS connector, depending on the options.
    ///
    /// # Errors
    /// Returns [`Failure::Invalid`] if there are no CAs to trust.
    pub(crate) fn connector(&self) -> Result<Connector> {
        let connector = match self.ca_file.clone().or_else(node_ca_file) {
            Some(path) => Connector::from_ca_file(&path),
            None if self.tls => Connector::from_system_roots(),
            None => Ok(Connector::plain()),
        };
        connector.map_err(|error| Failure::Invalid(format!("{error}\n{TLS_HINT}")))
    }
}

/// Returns the path of the node's trust bundle, if the CLI runs in the pod of a node with TLS
/// enabled.
fn node_ca_file() -> Option<PathBuf> {
    std::env::var_os(NODE_PASSWORD_FILE_VARIABLE)?;
    let directory = std::env::var_os("FLIN_TLS_DIR").map_or(NODE_TLS_DIR.into(), PathBuf::from);
    let is_on = Mode::read(&directory).ok()? != Some(Mode::Off);
    Some(directory.join(CA_FILE)).filter(|path| is_on && path.exists())
}

/// A connection to a node.
#[derive(Clone)]
pub(crate) struct Connection {
    address: String,
    channel: AuthenticatedChannel,
}

pub(crate) type AuthenticatedChannel = InterceptedService<Channel, AuthInterceptor>;

/// Adds the password to every call.
#[derive(Clone)]
pub(crate) struct AuthInterceptor(Option<MetadataValue<Ascii>>);

impl Interceptor for AuthInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(authorization) = &self.0 {
            request.metadata_mut().insert("authorization", authorization.clone());
        }
        Ok(request)
    }
}

impl Connection {
    /// Connects to the node specified by `target`.
    ///
    /// # Errors
    /// Returns [`Failure::Address`] or [`Failure::Connect`], or fails if the password is unusable.
    pub(crate) async fn open(target: &Target) -> Result<Connection> {
        let authorization = target.password()?.map(|password| header(target.user(), &password));
        let address = target.address.clone();
        let endpoint = endpoint(&address)?;
        let channel = target.connector()?.channel(&endpoint).await;
        let channel = channel.map_err(|error| Failure::from_connect_error(&error, &address))?;
        let channel = InterceptedService::new(channel, AuthInterceptor(authorization));
        Ok(Connection { address, channel })
    }

    /// Returns the node's view of the cluster.
    pub(crate) async fn cluster(&self) -> Result<Cluster> {
        self.answer(self.admin().get_cluster(GetClusterRequest {}).await)
    }

    /// Returns all partitions, in order.
    pub(crate) async fn partitions(&self) -> Result<Vec<Partition>> {
        let answer = self.admin().list_partitions(ListPartitionsRequest {}).await;
        Ok(self.answer(answer)?.partitions)
    }

    /// Returns the `count` queues and consumer groups that most need attention.
    pub(crate) async fn backlog(&self, count: u32) -> Result<Backlog> {
        self.answer(self.catalog().get_backlog(GetBacklogRequest { count }).await)
    }

    /// Returns a client for the catalog service.
    pub(crate) fn catalog(&self) -> CatalogClient<AuthenticatedChannel> {
        CatalogClient::new(self.channel()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// Returns the channel, which can be used to create clients for other services.
    pub(crate) fn channel(&self) -> AuthenticatedChannel {
        self.channel.clone()
    }

    /// Returns a client for the admin service.
    pub(crate) fn admin(&self) -> AdminClient<AuthenticatedChannel> {
        AdminClient::new(self.channel()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// Returns a client for the keys service.
    pub(crate) fn keys(&self) -> KeysClient<AuthenticatedChannel> {
        KeysClient::new(self.channel()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// Returns a client for the queues service.
    pub(crate) fn queues(&self) -> QueuesClient<AuthenticatedChannel> {
        QueuesClient::new(self.channel()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// Returns a client for the streams service, which also handles topics.
    pub(crate) fn streams(&self) -> StreamsClient<AuthenticatedChannel> {
        StreamsClient::new(self.channel()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// Replaces `failure` with a more helpful error if the address turns out to be one of the
    /// node's other ports.
    pub(crate) async fn explain(&self, failure: Failure) -> Failure {
        if let Failure::Connect { .. } | Failure::Unclear { .. } | Failure::Unexpected { .. } =
            failure
            && let Some(port) = Port::identify(&self.address).await
        {
            return Failure::WrongPort { address: self.address.clone(), port };
        }
        failure
    }

    /// Unwraps a call's response, or converts its error status to a failure.
    pub(crate) fn answer<T>(&self, answer: Result<Response<T>, Status>) -> Result<T> {
        answer.map(Response::into_inner).map_err(|status| Failure::of(&status, &self.address))
    }
}

fn endpoint(address: &str) -> Result<Endpoint> {
    let endpoint = grpc_endpoint(address, CONNECT_TIMEOUT);
    Ok(endpoint.map_err(|_| Failure::Address(address.to_owned()))?.timeout(CALL_TIMEOUT))
}

/// Returns the password to send, taken from the first of these sources that is set: the URL, the
/// `--password-file` option, `FLIN_PASSWORD`, `REDISCLI_AUTH`, or the file named by
/// `FLIN_CLIENT_PASSWORD_FILE`, which is set in a cluster's pods. An empty variable counts as
/// unset.
///
/// # Errors
/// Fails if the password is unusable.
fn password(target: &Target, variable: impl Fn(&str) -> Option<String>) -> Result<Option<String>> {
    let filled = |name| variable(name).filter(|text| !text.is_empty());
    let visible = |password: String, source: &str| {
        let message =
            format!("the password in {source} holds a character that is not visible ASCII");
        if is_printable_ascii(&password) {
            Ok(Some(password))
        } else {
            Err(Failure::Invalid(message))
        }
    };

    if let Some(password) = target.url.as_ref().and_then(|url| url.password.clone()) {
        return visible(password, "the URL");
    }
    if let Some(path) = &target.password_file {
        return read_password_file(path).map(Some);
    }
    for name in ["FLIN_PASSWORD", "REDISCLI_AUTH"] {
        if let Some(password) = filled(name) {
            return visible(password, name);
        }
    }
    filled(NODE_PASSWORD_FILE_VARIABLE).map(|path| read_password_file(Path::new(&path))).transpose()
}

pub(crate) fn read_password_file(path: &Path) -> Result<String> {
    let name = path.display();
    let wrong = |words: &str| Failure::Invalid(format!("cannot use {name} as a password: {words}"));
    let text = flin_text::read_file(path).map_err(|error| wrong(&error.to_string()))?;
    match text.trim() {
        "" => Err(wrong("it is empty")),
        password if is_printable_ascii(password) => Ok(password.to_owned()),
        _ => Err(wrong("it holds a character that is not visible ASCII")),
    }
}

fn is_printable_ascii(password: &str) -> bool {
    password.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Returns the value of the `authorization` header.
fn header(user: Option<&str>, password: &str) -> MetadataValue<Ascii> {
    let value = match user {
        Some(user) => format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}"))),
        None => format!("Bearer {password}"),
    };
    let mut value = MetadataValue::try_from(value).expect("visible ASCII is valid in a header");
    value.set_sensitive(true);
    value
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    impl Target {
        pub(crate) fn of(address: &str, password_file: Option<PathBuf>) -> Target {
            Target { address: address.into(), password_file, ..Target::default() }
        }
    }

    fn target(password_file: Option<PathBuf>) -> Target {
        Target::of("127.0.0.1:6381", password_file)
    }

    fn resolved_password(
        target: &Target,
        variables: &[(&str, &str)],
    ) -> Result<Option<String>, u8> {
        let get = |name: &str| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, text)| (*text).to_owned())
        };
        let password = password(target, get).map_err(|failure| failure.exit_code())?;
        Ok(password.map(|password| header(target.user(), &password).to_str().unwrap().to_owned()))
    }

    #[test]
    fn password_comes_from_the_file_or_the_first_variable_that_is_set() {
        let both = [("REDISCLI_AUTH", "redis"), ("FLIN_PASSWORD", "flin")];
        assert_eq!(resolved_password(&target(None), &[]), Ok(None));
        assert_eq!(resolved_password(&target(None), &both), Ok(Some("Bearer flin".into())));
        assert_eq!(resolved_password(&target(None), &both[..1]), Ok(Some("Bearer redis".into())));
        assert_eq!(
            resolved_password(&target(None), &[("FLIN_PASSWORD", ""), both[0]]),
            Ok(Some("Bearer redis".into()))
        );
        assert_eq!(resolved_password(&target(None), &[("FLIN_PASSWORD", "two words")]), Err(2));

        let file = std::env::temp_dir().join(format!("flin-cli-password-{}", std::process::id()));
        fs::write(&file, "secret\n").unwrap();
        assert_eq!(
            resolved_password(&target(Some(file.clone())), &both),
            Ok(Some("Bearer secret".into()))
        );
        fs::write(&file, "\n").unwrap();
        assert_eq!(resolved_password(&target(Some(file.clone())), &both), Err(2));
        fs::remove_file(&file).unwrap();
        assert_eq!(resolved_password(&target(Some(file)), &both), Err(2));
    }

    #[test]
    fn password_file_of_the_local_node_is_the_fallback() {
        let [file, other] = ["node", "given"].map(|name| {
            std::env::temp_dir().join(format!("flin-cli-{name}-password-{}", std::process::id()))
        });
        fs::write(&file, "of-the-node\n").unwrap();
        fs::write(&other, "given\n").unwrap();
        let node_file = ("FLIN_CLIENT_PASSWORD_FILE", file.to_str().unwrap());
        let redis = ("REDISCLI_AUTH", "redis");
        assert_eq!(
            resolved_password(&target(None), &[node_file]),
            Ok(Some("Bearer of-the-node".into()))
        );
        assert_eq!(
            resolved_password(&target(None), &[node_file, redis]),
            Ok(Some("Bearer redis".into()))
        );
        assert_eq!(
            resolved_password(&target(Some(other.clone())), &[node_file]),
            Ok(Some("Bearer given".into()))
        );
        assert_eq!(
            resolved_password(&target(None), &[("FLIN_CLIENT_PASSWORD_FILE", "")]),
            Ok(None)
        );
        fs::remove_file(&file).unwrap();
        assert_eq!(resolved_password(&target(None), &[node_file]), Err(2));
        assert_eq!(
            resolved_password(&target(None), &[node_file, redis]),
            Ok(Some("Bearer redis".into()))
        );
        fs::remove_file(&other).unwrap();
    }

    #[test]
    fn address_needs_host_and_port() {
        for address in ["127.0.0.1:6381", "node-0.flin:6381", "[::1]:6381"] {
            assert!(endpoint(address).is_ok(), "{address}");
        }
        for address in ["", "node-0", "node-0:", ":6381", "node-0:70000", "no de:1"] {
            assert_eq!(endpoint(address).unwrap_err().exit_code(), 2, "{address}");
        }
    }

    #[tokio::test]
    async fn failed_connection_names_the_address_and_what_to_check() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        drop(listener);
        let target = Target::of(&address, None);
        let Err(failure) = Connection::open(&target).await else { panic!("nobody listens there") };
        assert_eq!(failure.exit_code(), 1);
        let text = failure.to_string();
        assert!(text.contains(&address) && text.contains("Connection refused"), "{text}");
        assert!(text.contains("--address"), "{text}");
    }

    #[test]
    fn url_names_port_tls_user_and_password() {
        let target = Target::of("rediss://ada:p%40ss@[::1]:7380", None).resolve().unwrap();
        assert_eq!((target.address.as_str(), target.tls), ("[::1]:7381", true));
        assert_eq!(
            resolved_password(&target, &[("FLIN_PASSWORD", "x")]),
            Ok(Some("Basic YWRhOnBAc3M=".into()))
        );
        let target = Target::of("redis://demo", None).resolve().unwrap();
        assert_eq!(
            (target.address.as_str(), target.tls, target.user()),
            ("demo:6381", false, None)
        );
    }
}
