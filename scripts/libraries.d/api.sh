# shellcheck shell=bash
# Compares the API of the Python or TypeScript library with its record. Sourced after install.sh.
#
# An API is a set of facts, each a line that starts with its subject. Every recorded fact must still
# hold, except `SUBJECT requires ...`: such a fact may disappear, but a recorded subject must not gain
# one. So the record of the latest release covers the earlier ones. If the check reports a change
# that breaks no program, such as a narrower result, edit that line of the record.

# Prints the facts of library $1, which must be built.
list_api() {
    case $1 in
    python) "$libraries/python/bin/python" -B "$root/client/python/tools/api.py" ;;
    typescript) node "$root/client/typescript/build/api.js" ;;
    esac | LC_ALL=C sort -u
}

# Fails unless library $1 is compatible with its record. With `record` set, it then replaces that.
check_api() {
    local released=$root/scripts/libraries.d/released-$1.txt today=$work/api-$1.txt
    [ -s "$released" ] || die "$released is missing or empty"
    list_api "$1" >"$today"
    awk '
        NR == FNR { released[$0]; subjects[$1]; if ($2 != "requires") missing[$0]; next }
        $2 == "requires" && $1 in subjects && !($0 in released) { print "new requirement: " $0 }
        { delete missing[$0] }
        END { for (fact in missing) print "removed or changed: " fact }
    ' "$released" "$today" | LC_ALL=C sort >"$today.breaks"
    if [ -s "$today.breaks" ]; then
        cat "$today.breaks" >&2
        die "the $1 library is incompatible with a release"
    fi
    [ -z "${record:-}" ] || cp "$today" "$released"
}
