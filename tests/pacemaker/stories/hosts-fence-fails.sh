# A host dies together with its switch. Nothing starts and nothing is written, until a person confirms the death
# Ways: home standby
watched_fleet pair
if [ $way = home ]; then dead=$a survivor=$b; else dead=$b survivor=$a; fi
touch "$CLUSTER_DIR/plugs-are-dead"
./cluster kill $dead >/dev/null
status_says 'has failed to fence it' $survivor
status_says "stonith_admin --confirm $dead" $survivor
if [ $way = home ]; then still_runs_on ""; else status_says 'These are stalled' $survivor; fi
succeeds $survivor stonith_admin --confirm $dead
writes_on $survivor
