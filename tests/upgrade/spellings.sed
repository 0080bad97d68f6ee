# Translates the commands and feature levels in the previous release's tests: `sed -E`.
# Remove all rules when `previous-release` changes.

# A node serves only from feature level 7, and supports level 8.
s/(const FLOOR: u64 =) 6;/\1 7;/
s/(const CURRENT_LEVEL: u64 =) 7;/\1 8;/
s/(LEVEL"?, )"7"/\1"8"/
s/(LEVEL"?, )"6"/\1"7"/
s/(raise-feature-level(", "| ))7"/\18"/
s/("feature_level"\]?), 7\)/\1, 8)/
s/(for level in) \[("?)6"?, "?7"?\]/\1 [\27\2, \28\2]/
s/(levels\(&registry\)\[0\]), 6\)/\1, 7)/
s/(levels\(&registry\)), \[6, 6\]/\1, [7, 7]/
s/"feature level is 6"/"feature level is 7"/
s/level 7(, but this node supports only level) 6/level 8\1 7/
s/("cluster.featurelevel", )"6 or more"/\1"7 or more"/
# These loops expect another result at level 6.
s/(for \(level, \w+\) in \[)(\("6", [^)]*\), )+/\1/
