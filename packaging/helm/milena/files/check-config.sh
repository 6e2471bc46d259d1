# shellcheck shell=bash
# Runs its arguments, which end in `milena server --check`. That fails on any warning, but a short-lived certificate
# always causes one, so this accepts certificates that have not expired yet.
report=$("$@" 2>&1)
status=$?
echo "$report"
((status != 0)) || exit 0

expiring=$(grep -c '^  warning  the certificate of .* expires on [0-9: -]* UTC: replace ' <<<"$report")
grep -qxE "valid, with $expiring warnings?" <<<"$report" || exit "$status"
echo 'the check passes, because the certificates are still valid'
