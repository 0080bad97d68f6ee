# Translates the commands and feature levels in the previous release's tests: `sed -E`.
# Remove all rules when `previous-release` changes.

s/"user add /"user create /g
s/"robot(", "| )revoke\b/"robot\1delete/g
s/"revoke cd"/"delete cd"/
s/"in-use(", "| )forget\b/"in-use\1delete/g
s/"image(", "| )inspect\b/"image\1show/g
s/"notifications(", "| )(status|deliveries|test|skip|\{action\})/"webhook\1\2/g
s/\["notifications", verb,/["webhook", verb,/
s/"context show\b/"whoami/g
s/"backup (nightly|metadata\.backup)/"cluster backup \1/
s/\brun\("status"\)/run("doctor")/

# `delete KIND NAME`, also where a variable has the kind.
s/"delete(", "| )(project|user|group|robot|webhook|upstream)\b/"\2\1delete/g
s/\["delete", kind, name\]/[kind.trim_end_matches("rule"), "delete", name]/
s/admin\(&registry, &format!\("delete \{name\}"\)\)/admin(\&registry, \&name.replacen(' ', " delete ", 1))/

# A node serves only from feature level 6, so the tests of a lower level run at that one.
s/(_FEATURE_?LEVEL", )"[1-5]"/\1"6"/
s/(_FEATURE_LEVEL", )level\)/\1std::cmp::max(level, "6"))/
s/("cluster(", "| )raise-feature-level(", "| ))[2-5]"/\16"/
s/(CURRENT_LEVEL: u64 =) 6;/\1 7;/
s/\[release\.level, CURRENT_LEVEL\]/[release.level.max(6), CURRENT_LEVEL]/
s/(levels\(&registry\)\[0\]), 1\)/\1, 6)/
s/(levels\(&registry\)), \[2, 2\]/\1, [6, 6]/
s/\("feature_level", 6\)/("feature_level", 7)/
s/(run_cli\(node, &\["cluster", "raise-feature-level"), "6"/\1, "7"/
# These loops expect another result at the lower level.
s/(for \(level, (is_refused|sealed|conflicts, status)\) in \[)\([^)]*\), /\1/
/\("3", "image delete app:v1"\),/d
# These tests also check that a lower level refuses something.
/run_cli\(&old, &force\).*"raise-feature-level 2"/d
/transfer\(&west, &rebuilt.*"raise-feature-level 6"/d
/refuse\(&older, &trusting/d
/refused\.stderr\.contains\("feature level 4"\)/d
/apply\(&registry, quota\).*"raise-feature-level 2"|\["usage"\].*"raise-feature-level 2"/d
/^    let older = Registry::start\(/,/expect_failure\(7, &\["feature level"\]\);$/d
