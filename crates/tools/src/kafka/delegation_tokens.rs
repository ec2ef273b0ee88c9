//! `delegation-tokens`: creates, renews, expires and describes delegation tokens, as
//! `kafka-delegation-tokens` does. The times are in UTC.

use std::fmt::Write as _;

use kalda_client::admin::DelegationToken;
use kalda_model::WallMs;
use kalda_security::Principal;
use serde_json::{Value, json};

use crate::call::Call;
use crate::connect::{admin_client, block_on};
use crate::failure::{Failure, Outcome};
use crate::options::{
    Arg, BOOTSTRAP_SERVER, COMMAND_CONFIG, CommandLine, Format, Grammar, Parsed, Show,
};
use crate::output::print_line;

const GRAMMAR: Grammar = Grammar {
    about: "This tool helps to create, renew, expire, or describe delegation tokens.",
    options: &[
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        ("create", Arg::None, "Create a token.", Show::Yes),
        ("describe", Arg::None, "Show the tokens that you may see.", Show::Yes),
        ("expire", Arg::None, "Let a token expire.", Show::Yes),
        (
            "expiry-time-period",
            Arg::Long("ms"),
            "With --expire: after how long; -1 is now.",
            Show::Yes,
        ),
        Format::OPTION,
        Format::JSON,
        ("hmac", Arg::Text("hmac"), "With --renew and --expire: the HMAC of the token.", Show::Yes),
        (
            "max-life-time-period",
            Arg::Long("ms"),
            "With --create: how long the token can be renewed; -1 is the limit of the broker.",
            Show::Yes,
        ),
        (
            "owner-principal",
            Arg::Text("principal"),
            "The owner of the token, such as User:alice. By default you.",
            Show::Yes,
        ),
        ("renew", Arg::None, "Extend the life of a token.", Show::Yes),
        (
            "renew-time-period",
            Arg::Long("ms"),
            "With --renew: by how long; -1 is the setting of the broker.",
            Show::Yes,
        ),
        (
            "renewer-principal",
            Arg::Text("principal"),
            "With --create: who else may renew and expire the token.",
            Show::Yes,
        ),
    ],
};

/// Action, required options, options that it does not have.
const ACTIONS: [(&str, &[&str], &[&str]); 4] = [
    ("create", &["max-life-time-period"], &["hmac", "renew-time-period", "expiry-time-period"]),
    (
        "renew",
        &["hmac", "renew-time-period"],
        &["renewer-principal", "max-life-time-period", "expiry-time-period", "owner-principal"],
    ),
    (
        "expire",
        &["hmac", "expiry-time-period"],
        &["renewer-principal", "max-life-time-period", "renew-time-period", "owner-principal"],
    ),
    ("describe", &[], &["renew-time-period", "max-life-time-period", "hmac", "expiry-time-period"]),
];

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let CommandLine::Run(parsed) = GRAMMAR.parse(call)? else { return Ok(()) };
    let mut asked = ACTIONS.iter().filter(|(action, ..)| parsed.has(action));
    let (Some((action, required, forbidden)), None) = (asked.next(), asked.next()) else {
        return Err(GRAMMAR.usage(
            "Command must include exactly one action: --create, --renew, --expire or --describe",
        ));
    };
    GRAMMAR.require(&parsed, &["bootstrap-server", "command-config"])?;
    GRAMMAR.require(&parsed, required)?;
    GRAMMAR.forbid(&parsed, action, forbidden)?;
    let admin = admin_client(&parsed, "adminclient-1")?.admin();
    // Kafka's -1.
    let period = |name: &str| Ok::<_, Failure>(parsed.number(name)?.filter(|ms| *ms != -1));
    let hmac = parsed.value("hmac")?.unwrap_or_default();
    let owners = principals(&parsed, "owner-principal")?;
    let format = Format::of(&parsed)?;
    if format == Format::Text {
        print_line(&calling(action, &parsed, &owners)?)?;
    }
    block_on(async {
        let text = match *action {
            "create" => {
                let renewers = principals(&parsed, "renewer-principal")?;
                let life = period("max-life-time-period")?;
                let owner = owners.first();
                let token = admin.create_delegation_token(owner, &renewers, life).await?;
                let created = format!("Created delegation token with tokenId : {}\n", token.id);
                created + &table(&[token])
            }
            "renew" => {
                let period = period("renew-time-period")?;
                let expires_ms = admin.renew_delegation_token(hmac, period).await?;
                format!("Completed renew operation. New expiry date : {}", date(expires_ms))
            }
            "expire" => {
                let period = period("expiry-time-period")?;
                let expires_ms = admin.expire_delegation_token(hmac, period).await?;
                format!("Completed expire operation. New expiry date : {}", date(expires_ms))
            }
            _ => {
                let tokens = admin.describe_delegation_tokens(&owners).await?;
                if let Format::Data(encoding) = format {
                    return encoding.print(&tokens.iter().map(to_json).collect());
                }
                format!("Total number of tokens : {}{}", tokens.len(), table(&tokens))
            }
        };
        Ok(print_line(text.trim_end_matches('\n'))?)
    })
}

/// The line that Kafka's tool prints first.
fn calling(action: &str, parsed: &Parsed, owners: &[Principal]) -> Outcome<String> {
    let value = |name| parsed.value(name).map(Option::unwrap_or_default);
    let with = match action {
        "create" => {
            let (renewers, life) =
                (principals(parsed, "renewer-principal")?, value("max-life-time-period")?);
            format!("with renewers :{} , max-life-time-period :{life}", joined(&renewers))
        }
        "renew" => {
            format!(
                "with hmac :{} , renew-time-period :{}",
                value("hmac")?,
                value("renew-time-period")?
            )
        }
        "expire" => {
            format!(
                "with hmac :{} , expire-time-period :{}",
                value("hmac")?,
                value("expiry-time-period")?
            )
        }
        _ if owners.is_empty() => "for current user.".to_owned(),
        _ => format!("for owners: {}", joined(owners)),
    };
    Ok(format!("Calling {action} token operation {with}"))
}

fn joined(principals: &[Principal]) -> String {
    let names: Vec<String> = principals.iter().map(ToString::to_string).collect();
    format!("[{}]", names.join(", "))
}

fn principals(parsed: &Parsed, option: &str) -> Outcome<Vec<Principal>> {
    let parse = |text: &str| text.trim().parse::<Principal>();
    let all: Result<_, _> = parsed.values(option).map(parse).collect();
    all.map_err(|error| Failure::usage(error.to_string()))
}

fn to_json(token: &DelegationToken) -> Value {
    let renewers: Vec<String> = token.renewers.iter().map(ToString::to_string).collect();
    json!({
        "tokenId": token.id,
        "hmac": token.hmac,
        "owner": token.owner.to_string(),
        "requester": token.requester.to_string(),
        "renewers": renewers,
        "issuedMs": token.issued_ms,
        "expiresMs": token.expires_ms,
        "maxMs": token.max_ms,
    })
}

fn table(tokens: &[DelegationToken]) -> String {
    let mut text = String::new();
    let mut row = |cells: [&str; 8]| {
        let [id, hmac, owner, requester, renewers, issued, expires, max] = cells;
        let _ = writeln!(
            text,
            "\n{id:<15} {hmac:<30} {owner:<15} {requester:<15} {renewers:<25} {issued:<15} {expires:<15} {max:<15}"
        );
    };
    row([
        "TOKENID",
        "HMAC",
        "OWNER",
        "REQUESTER",
        "RENEWERS",
        "ISSUEDATE",
        "EXPIRYDATE",
        "MAXDATE",
    ]);
    for token in tokens {
        row([
            &token.id,
            &token.hmac,
            &token.owner.to_string(),
            &token.requester.to_string(),
            &joined(&token.renewers),
            &date(token.issued_ms),
            &date(token.expires_ms),
            &date(token.max_ms),
        ]);
    }
    text
}

/// For example `2026-11-20T23:23`.
fn date(ms: i64) -> String {
    WallMs(ms).as_text().replace(' ', "T").chars().take(16).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_kafkas_columns() {
        let token = DelegationToken {
            id: "id".to_owned(),
            hmac: "c2VjcmV0".to_owned(),
            owner: Principal::user("alice"),
            requester: Principal::user("admin"),
            renewers: vec![Principal::user("bob"), Principal::user("eve")],
            issued_ms: 1_700_000_000_000,
            expires_ms: 1_700_086_400_000,
            max_ms: 1_700_604_800_000,
        };
        assert_eq!(
            table(&[token]),
            "\nTOKENID         HMAC                           OWNER           REQUESTER       RENEWERS                  ISSUEDATE       EXPIRYDATE      MAXDATE        \n\
             \nid              c2VjcmV0                       User:alice      User:admin      [User:bob, User:eve]      2023-11-14T22:13 2023-11-15T22:13 2023-11-21T22:13\n"
        );
    }
}
