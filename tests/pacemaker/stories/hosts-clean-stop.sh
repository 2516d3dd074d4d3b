# The home leaves the cluster cleanly, and is then cut off. It still runs its domU, so that starts nowhere else
watched_fleet three
before=$(uuid $a)
./cluster systemctl $a stop corosync
isolate $a
status_says 'It was outside the cluster' $b
nothing_happens_for_a_while
nobody_is_fenced
still_runs_on $a
not_restarted $a "$before"
