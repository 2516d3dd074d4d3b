# The source or the target loses its power during a migration. The domU ends up on the other one, once
# Ways: source-memory50 source-go target-memory50 target-go
watched_fleet pair
case $way in source-*) dead=$a survivor=$b ;; *) dead=$b survivor=$a ;; esac
lab plan --at "web:${way#*-}" power-off $dead >/dev/null
typed $a xen-migrate migrate web >/dev/null 2>&1 &
until_so "the migration comes to ${way#*-}" is_off $dead
./cluster kill $dead >/dev/null
status_says 'the failover is complete' $survivor
writes_on $survivor
