//! Configures the client for Azure Blob Storage.

use object_store::azure::{AzureConfigKey as Setting, MicrosoftAzureBuilder};

use super::settings::{Variables, check_name, client_options};

pub(super) const KEYS: &str =
    "AZURE_STORAGE_ACCOUNT_KEY, AZURE_STORAGE_SAS_TOKEN or AZURE_CLIENT_SECRET";

/// Applies the documented variables. The client knows more variables, but some of them would make
/// it ask the platform for credentials without `ambient_credentials`.
pub(super) fn configure(
    variables: &Variables,
    ambient_credentials: bool,
) -> Result<MicrosoftAzureBuilder, String> {
    let account = variables.text("AZURE_STORAGE_ACCOUNT_NAME");
    let account = account.ok_or("set AZURE_STORAGE_ACCOUNT_NAME to the storage account's name")?;
    check_name("storage account", account)?;

    let endpoint = variables.endpoint("AZURE_STORAGE_ENDPOINT")?;
    let mut builder = MicrosoftAzureBuilder::new()
        .with_client_options(client_options(endpoint))
        .with_account(account);
    if let Some(endpoint) = endpoint {
        builder = builder.with_endpoint(endpoint.to_owned());
    }
    with_credentials(builder, variables, ambient_credentials)
}

/// Gives the builder exactly one kind of credentials. Keys take precedence over an identity.
fn with_credentials(
    builder: MicrosoftAzureBuilder,
    variables: &Variables,
    ambient_credentials: bool,
) -> Result<MicrosoftAzureBuilder, String> {
    if let Some(key) = variables.word("AZURE_STORAGE_ACCOUNT_KEY")? {
        return Ok(builder.with_access_key(key));
    }
    if let Some(token) = variables.word("AZURE_STORAGE_SAS_TOKEN")? {
        return Ok(builder.with_config(Setting::SasKey, token));
    }
    if let Some(secret) = variables.text("AZURE_CLIENT_SECRET") {
        return with_application(builder.with_client_secret(secret), variables);
    }
    if !ambient_credentials {
        return Err(format!("set {KEYS}, or allow --ambient-credentials"));
    }

    if let Some(path) = variables.text("AZURE_FEDERATED_TOKEN_FILE") {
        return with_application(builder.with_federated_token_file(path), variables).map_err(
            |problem| {
                format!(
                    "{problem}; on Kubernetes, enable Microsoft Entra Workload ID, and annotate \
                     the ServiceAccount with azure.workload.identity/client-id"
                )
            },
        );
    }

    // What remains is the managed identity of the machine or the container app.
    let mut builder = builder;
    if let Some(id) = variables.word("AZURE_CLIENT_ID")? {
        builder = builder.with_client_id(id);
    }
    if let Some(endpoint) = variables.endpoint("IDENTITY_ENDPOINT")? {
        builder = builder.with_msi_endpoint(endpoint);
    }
    Ok(builder)
}

/// Names the Microsoft Entra application that the builder's secret or token belongs to. If the
/// client id or the tenant were missing, the client would silently use the machine's identity.
fn with_application(
    builder: MicrosoftAzureBuilder,
    variables: &Variables,
) -> Result<MicrosoftAzureBuilder, String> {
    let ids = variables.word("AZURE_CLIENT_ID")?.zip(variables.word("AZURE_TENANT_ID")?);
    let (client, tenant) = ids.ok_or("set AZURE_CLIENT_ID and AZURE_TENANT_ID")?;
    check_name("tenant", tenant)?;

    let builder = builder.with_client_id(client).with_tenant_id(tenant);
    Ok(match variables.endpoint("AZURE_AUTHORITY_HOST")? {
        Some(host) => builder.with_authority_host(host),
        None => builder,
    })
}
