# shellcheck shell=bash
# Runs its arguments, which end in `milena server --check`. That fails on any warning, but a short-lived certificate
# always causes one, so this accepts certificates that have not expired yet.
report=$("$@" 2>&1)
status=$?
# The chart derives super.users, and rejects it under `config`.
sed -E 's/(principal, User:(.*), is not a super user; )set KAFKA_SUPER_USERS=.*/\1set auth.nodeSubject to "\2"/' \
    <<<"$report"
((status != 0)) || exit 0

expiring=$(grep -c '^  warning  the certificate of .* expires on [0-9: -]* UTC: replace ' <<<"$report")
if ! grep -qxE "valid, with $expiring warnings?" <<<"$report"; then
    echo 'error: the check fails on warnings as well as errors; correct the values, or set checks.config=false' >&2
    exit "$status"
fi
echo 'the check passes, because the certificates are still valid'
