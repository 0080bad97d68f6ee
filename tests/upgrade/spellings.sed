# Translates the commands in the previous release's tests to their current spellings: `sed -E`.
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
