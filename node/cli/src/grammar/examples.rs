//! The examples in each command's help.

use clap::Command;

/// One example per line, without the program name. Its leading words select the command that shows
/// it. The test below splits arguments at spaces, so quoted ones must not contain any.
const EXAMPLES: &str = "\
serve /etc/roadstead/config.yml
init --local
init setup --host registry.example.com
init setup --host registry.example.com --node node1,node2,node3 --shared-directory /mnt/blobs
init setup --update --dry-run
login https://registry.example.com --username alice
whoami
logout production
context list
context use production
context unset
apply -f registry/ --prune --dry-run
get projects -o yaml
get project shop -o yaml
project create shop --owner alice --quota 100GiB
project update shop --quota 200GiB
project list
project show shop
project delete shop --dry-run
project add-member shop bob carol --role developer
project add-member shop --group contractors --role guest --repository 'shop/sdk/**'
project remove-member shop bob
group list
group show developers
group create developers --member alice --member ldap:bob
group update developers --description Developers
group delete developers
group add-member developers carol
group remove-member developers carol
config check /etc/roadstead/config.yml
config schema policy
cluster status --watch
cluster add node4.example.com:7400
cluster join node1.example.com:7400 --address node4.example.com:7400 --ca ca.pem --certificate operator.pem --key operator.key
cluster ok-to-stop node2.example.com:7400 --wait && systemctl restart roadstead
cluster create-secret peers --ca ca.pem --certificate node.pem --key node.key
cluster remove node3.example.com:7400
cluster promote 4
cluster transfer node2.example.com:7400
cluster drain 2
cluster snapshot
cluster raise-feature-level 8
cluster log-level info,roadstead_cluster=debug
cluster backup metadata.backup
cluster hash
cluster restore metadata.backup --config /etc/roadstead/config.yml
cluster review-restore --accept
cluster repair-marker --config /etc/roadstead/config.yml
cluster certs node1.example.com node2.example.com node3.example.com operator
cluster certs node4.example.com --ca setup/ca/cluster-ca.pem
gc status
gc run --dry-run
gc pause
gc resume
gc explain sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855
garbage-collect --dry-run /etc/roadstead/config.yml
repository list -o json
repository copy shop store --dry-run
repository delete team/app
tag list team/app
tag delete team/app:old
tag history team/app:latest
tag restore team/app:latest
image list team/app --untagged
image show team/app:1.4
image copy staging/app:1.4 prod/app
image block prod/app:1.4 --reason CVE-2027-1234
image unblock prod/app:1.4
image delete team/app:1.4 --dry-run
bundle inventory
bundle create 'prod/**' --without site.inventory --split 4GiB --sign key.pem -o week-12
bundle create 'prod/**:v*' --since week-12 -o week-13.tar
bundle import week-12 --verify key.pub --dry-run
bundle import haul.tar.zst --prefix vendor
bundle show week-12 --verify key.pub
trash list team/app
trash restore team/app:1.4
trash purge team/app --dry-run
in-use bind production --repository 'team/**' --identity robot+reporter
in-use report --source production images.txt
in-use list
in-use delete production
cache warm team/app:1.4 --platform linux/amd64
cache status
store prefixes
store move start --wait --bandwidth 50MiB
store move status
store move pause
store move abort --wait
store move finish
search nginx
vulnerabilities overview --severity high
vulnerabilities search CVE-2021-44228 --in-use
vulnerabilities status team/app:1.4
vulnerabilities scan team/app:1.4 --wait
vulnerabilities retire grype
scanner --registry https://registry.example.com --secret-file scanner.secret
policy apply policy.yml
policy show
retention preview
retention run
usage team
usage --since 30d --by project
audit list --repository team/app --since 24h
policy add-exception CVE-2021-44228 --project shop --until 2027-03-01 --reason unreachable
policy remove-exception CVE-2021-44228
webhook list
webhook show shop+ci
webhook create shop+ci --url https://ci.example.com/events --action push
webhook update shop+ci --disabled
webhook delete shop+ci
webhook status
webhook deliveries shop+ci
webhook test scanner
webhook skip scanner --all
replication list
replication show backup
replication create backup --direction push --url https://backup.example.com --repository 'prod/**'
replication update backup --manual=false
replication delete backup
replication status
replication run backup --dry-run
replication run backup --check
replication resume backup
replication forget backup
site pair --context east --with west
site status --check
site promote --context east
site promote --force --context west
site unpair
accounts export accounts.json --context east
accounts apply accounts.json --context west --dry-run
upstream list
upstream show docker.io
upstream create docker.io --url https://registry-1.docker.io --username example --password-stdin < token.txt
upstream update docker.io --password-stdin < token.txt
upstream delete docker.io
upstream test docker.io --image library/alpine:latest
upload list
upload cancel 0b7c1e52-6f0d-4a3b-9c58-2d41e7a6f913
robot create ci --grant 'team/**:pull,push' --expires 30d
robot update ci --grant 'team/**:pull'
robot list
robot show ci
robot rotate ci --expires 90d
robot renew ci --expires 90d
robot delete ci
user create alice
user update alice --disabled
token list
token create laptop --expires 30d
token delete 3f2a9c1e
user delete alice
user list --all
user show alice
user renew 3f2a9c1e --expires 30d
user password
user revoke alice
user forget alice
access test alice pull team/app:1.0
access test alice push team/app --config /etc/roadstead/config.yml
access list team/app --action pull
doctor
doctor --bundle support.json
verify --hash
import --dry-run
import status
import finalize
import harbor https://harbor.example.com --username admin --password-stdin --plan harbor/
export /var/lib/distribution
health /etc/roadstead/config.yml
credential-provider --host registry.example.com < request.json
htpasswd alice < password.txt >> /etc/roadstead/htpasswd
version
completions bash > /etc/bash_completion.d/roadstead";

/// Adds the examples to the help of their commands.
pub(crate) fn attach(root: Command) -> Command {
    root.mut_subcommands(|command| attach_below("", command))
}

fn attach_below(parent: &str, command: Command) -> Command {
    let path = format!("{parent}{} ", command.get_name());
    let is_own = |example: &&str| {
        let line = format!("{example} ");
        let next = line.strip_prefix(&path).and_then(|it| it.split(' ').next());
        next.is_some_and(|word| command.find_subcommand(word).is_none())
    };
    let own = EXAMPLES.lines().filter(is_own);
    let own = Vec::from_iter(own.map(|example| format!("  roadstead {example}\n")));
    let command = command.mut_subcommands(|child| attach_below(&path, child));
    if own.is_empty() {
        return command;
    }
    let rest = command.get_after_help().map(|text| format!("\n{text}"));
    let help = format!("Examples:\n{}{}", own.concat(), rest.unwrap_or_default());
    command.after_help(help)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grammar::{select, tree};

    fn without_example(command: &Command) -> Vec<String> {
        let help = command.get_after_help().map(ToString::to_string);
        let is_missing = !command.is_subcommand_required_set()
            && !help.is_some_and(|it| it.starts_with("Examples:\n  roadstead "));
        let name = command.get_name();
        let below = command.get_subcommands().flat_map(without_example);
        let below = below.map(|child| format!("{name} {child}"));
        below.chain(is_missing.then(|| name.to_owned())).collect()
    }

    #[test]
    fn every_command_has_an_example() {
        assert_eq!(without_example(&attach(tree())), [""; 0]);
    }

    #[test]
    fn every_example_parses() {
        let failures = EXAMPLES.lines().filter_map(|example| {
            let words = example
                .split(' ')
                .take_while(|it| !it.starts_with(['<', '>', '|', '&']));
            let words = words.map(|word| word.trim_matches('\''));
            let matches = tree().try_get_matches_from(["roadstead"].into_iter().chain(words));
            let error = matches.and_then(|matches| select(&matches)).err()?;
            Some(format!("{example}: {error}"))
        });
        assert_eq!(Vec::from_iter(failures), [""; 0]);
    }
}
