//! Reads an AWS profile (`AWS_PROFILE`, or else `default`) from the shared config and credentials files that `aws
//! configure` writes.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use object_store::aws::AwsCredential;

/// The maximum number of bytes read from a config or credentials file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// If any of these variables is set, the profile's credentials are ignored.
const CREDENTIALS: [&str; 6] = [
    "aws_access_key_id",
    "aws_bearer_token",
    "aws_skip_signature",
    "aws_web_identity_token_file",
    "aws_container_credentials_relative_uri",
    "aws_container_credentials_full_uri",
];

/// Returns the profile's settings, which supplement the environment variables. The profile's keys are omitted if the
/// environment has credentials.
///
/// # Errors
/// Fails if an explicitly named profile is unusable, rather than silently falling back to another identity.
pub(crate) fn settings(variables: &[(String, String)]) -> Result<Vec<(String, String)>, String> {
    let is_false = |value: &str| ["0", "false", "off", "no", "n"].contains(&&*value.to_ascii_lowercase());
    let has_env_credentials =
        CREDENTIALS.iter().any(|name| variable(variables, name).is_some_and(|value| !is_false(value)));
    let requested_profile = variable(variables, "aws_profile");
    let profile = requested_profile.unwrap_or("default");

    // Unreadable files are an error only if the credentials of an explicitly named profile are needed.
    let is_needed = requested_profile.is_some() && !has_env_credentials;
    let read = |path: Option<PathBuf>| {
        let Some(path) = path else { return Ok(String::new()) };
        match read_limited(&path) {
            Ok(text) => Ok(text),
            Err(error) if is_needed && error.kind() != io::ErrorKind::NotFound => {
                Err(format!("reading {}: {error}", path.display()))
            }
            Err(_) => Ok(String::new()),
        }
    };
    let [config, credentials] = files(variables);
    let config = read(config)?;
    let credentials = read(credentials)?;

    let headings = [format!("profile {profile}"), profile.to_owned()];
    let sections = [parse_section(&config, &headings), parse_section(&credentials, &headings[1..])];
    let profile_exists = sections.iter().any(Option::is_some);
    let entries: Vec<(String, String)> = sections.into_iter().flatten().flatten().collect();
    let has_keys = entries.iter().any(|(name, _)| name == "aws_access_key_id");

    if is_needed && !has_keys {
        let unsupported =
            ["sso_session", "sso_start_url", "role_arn", "credential_process", "source_profile"];
        if let Some((method, _)) = entries.iter().find(|(name, _)| unsupported.contains(&name.as_str())) {
            return Err(format!(
                "the profile {profile:?} gets its keys by {method}, which is not supported: `aws configure \
                 export-credentials --profile {profile} --format env` prints them as variables"
            ));
        }
        if !profile_exists {
            return Err(format!(
                "there is no profile {profile:?} in the AWS configuration files (`aws configure`)"
            ));
        }
    }

    // Drop the profile's keys if the environment has credentials, so that the keys of two identities are never mixed.
    // The region is stored under the name with the lowest precedence, so that both `AWS_REGION` and
    // `AWS_DEFAULT_REGION` override it.
    let setting = |(name, value): (String, String)| match name.as_str() {
        "aws_access_key_id" | "aws_secret_access_key" | "aws_session_token" => {
            (!has_env_credentials).then_some((name, value))
        }
        "region" => Some(("aws_default_region".to_owned(), value)),
        "endpoint_url" => Some(("aws_endpoint_url".to_owned(), value)),
        _ => None,
    };
    Ok(entries.into_iter().filter_map(setting).collect())
}

/// Reads the profile's keys. Returns `None` if they are incomplete or invalid, or if the environment has credentials.
pub(crate) fn keys(variables: &[(String, String)]) -> Option<AwsCredential> {
    let settings = settings(variables).ok()?;
    variable(&settings, "aws_access_key_id")?;
    if settings.iter().any(|(_, value)| value.chars().any(char::is_control)) {
        return None;
    }
    let value = |wanted: &str| {
        let (_, value) = settings.iter().chain(variables).rfind(|(name, _)| name == wanted)?;
        (!value.is_empty()).then(|| value.clone())
    };
    Some(AwsCredential {
        key_id: value("aws_access_key_id")?,
        secret_key: value("aws_secret_access_key")?,
        token: value("aws_session_token"),
    })
}

/// Returns the paths of the config file and of the credentials file.
pub(crate) fn files(variables: &[(String, String)]) -> [Option<PathBuf>; 2] {
    [("aws_config_file", ".aws/config"), ("aws_shared_credentials_file", ".aws/credentials")].map(
        |(name, default)| {
            let in_home = || variable(variables, "home").map(|home| Path::new(home).join(default));
            variable(variables, name).map(PathBuf::from).or_else(in_home)
        },
    )
}

pub(crate) fn variable<'a>(variables: &'a [(String, String)], name: &str) -> Option<&'a str> {
    variables.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
}

#[expect(clippy::disallowed_methods, reason = "reads a user's config file, outside any data directory")]
pub(crate) fn read_limited(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    std::fs::File::open(path)?.take(FILE_BYTES_MAX).read_to_string(&mut text)?;
    Ok(text)
}

/// Returns the settings in the INI sections with these headings, with lowercase names, or `None` if no such section
/// exists.
fn parse_section(text: &str, headings: &[String]) -> Option<Vec<(String, String)>> {
    let mut is_inside = false;
    let mut section_exists = false;
    let mut settings = Vec::new();
    for line in text.trim_start_matches('\u{feff}').lines() {
        let is_nested = line.starts_with([' ', '\t']);
        let line = line.trim();
        if let Some(heading) = line.strip_prefix('[').and_then(|line| line.split_once(']')) {
            is_inside = headings.iter().any(|wanted| wanted == heading.0.trim());
            section_exists |= is_inside;
        } else if is_inside
            && !is_nested
            && !line.starts_with(['#', ';'])
            && let Some((name, value)) = line.split_once('=')
        {
            settings.push((name.trim().to_ascii_lowercase(), value.trim().to_owned()));
        }
    }
    section_exists.then_some(settings)
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests write the files that another program would")]
mod tests {
    use super::*;

    const CREDENTIALS: &str = "[default]\naws_access_key_id = one\naws_secret_access_key = s1\n\n\
        ; another\r\n[work]\r\naws_access_key_id=two\r\naws_secret_access_key=s2\r\naws_session_token=t2\r\n";
    const CONFIG: &str = "[default]\nregion = eu-west-1\ns3 =\n  endpoint_url = http://127.0.0.1:1\n\
        [profile work]\nregion = us-east-2\nendpoint_url = http://127.0.0.1:2\noutput = json\n\
        [profile login]\nsso_session = us\n[profile role]\nregion = eu-north-1\n";

    fn found(variables: &[(&str, &str)]) -> Result<String, String> {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join(".aws");
        std::fs::create_dir(&dir).unwrap();
        std::fs::write(dir.join("credentials"), CREDENTIALS).unwrap();
        std::fs::write(dir.join("config"), CONFIG).unwrap();
        let home = ("home", home.path().to_str().unwrap());
        let variables: Vec<(String, String)> =
            [home].iter().chain(variables).map(|(name, value)| ((*name).into(), (*value).into())).collect();
        let settings = settings(&variables)?;
        Ok(settings.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn the_profile_that_is_named_counts_or_the_default_one() {
        let default = "aws_default_region=eu-west-1 aws_access_key_id=one aws_secret_access_key=s1";
        assert_eq!(found(&[]).unwrap(), default);
        let work = "aws_default_region=us-east-2 aws_endpoint_url=http://127.0.0.1:2 aws_access_key_id=two \
                    aws_secret_access_key=s2 aws_session_token=t2";
        assert_eq!(found(&[("aws_profile", "work")]).unwrap(), work);
    }

    #[test]
    fn keys_of_the_environment_come_first_and_are_not_mixed_with_others() {
        assert_eq!(found(&[("aws_access_key_id", "mine")]).unwrap(), "aws_default_region=eu-west-1");
        assert_eq!(found(&[("aws_skip_signature", "true")]).unwrap(), "aws_default_region=eu-west-1");
    }

    #[test]
    fn a_named_profile_without_keys_is_refused_with_the_way_round() {
        assert!(found(&[("aws_profile", "wrok")]).unwrap_err().contains("\"wrok\""));
        let login = found(&[("aws_profile", "login")]).unwrap_err();
        // A profile without keys falls back to the instance credentials, as in the AWS CLI.
        assert_eq!(found(&[("aws_profile", "role")]).unwrap(), "aws_default_region=eu-north-1");
        assert!(login.contains("sso_session") && login.contains("export-credentials"), "{login}");
    }
}
