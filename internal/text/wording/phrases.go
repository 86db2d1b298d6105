package wording

// phrases has each stored phrase, in which %s stands for one word, and what is shown for it, in which $1 is the first such word.
var phrases = []struct{ stored, shown string }{
	// Why an update interrupts a service.
	{"it has a state", "only one instance may use its data"},
	{"its type works like that", "its type cannot run two instances at once"},
	{"the one that runs has its port to itself", "the running instance cannot share its port"},

	// What an instance waits for.
	{"the new %s has to prove itself first", "stops once the new $1 has stayed healthy"},
	{"%s on %s has to prove itself first", "waiting for $1 on $2 to stay healthy"},
	{"%s on %s has to prove itself", "waiting for $1 on $2 to stay healthy"},
	{"obsolete %s on %s is %s", "the old $1 on $2 is $3"},
	{"the generation is not prepared yet", "waiting for the other services of this deployment to be prepared"},
	{"its state must be saved first", "its data must be saved first"},
	{"no node that has its state is up", "no node that has its data is up"},
	{"its state is in another server", "its data are in another server"},
	{"its state has to be saved before it returns to a snapshot", "its present data must be saved before the snapshot is restored"},
	{"its state has to be saved before its schema changes", "its data must be saved before the migration"},
	{"its state is on %s", "its data are on $1"},
	{"its state is not restored yet", "its data are not restored yet"},
	{"the state of the one that it replaces could not be saved", "the data of the old instance could not be saved"},
	{"the state of the one that it replaces has to be saved first", "the data of the old instance must be saved first"},
	{"waits: another state is moving to %s", "waiting while the data of another service move to $1"},
	{"waits: another state is moving", "waiting while the data of another service move"},
	{"waits: %s other states are moving to %s", "waiting while the data of $1 other services move to $2"},
	{"waits: %s other states are moving", "waiting while the data of $1 other services move"},

	// What happens to a service's data.
	{"its state moves with it", "its data move with it"},
	{"its state goes to another node", "its data move to another node"},
	{"its state moves to another node", "its data move to another node"},
	{"its state moves to another server", "its data move to another server"},
	{"its state is on its way here", "its data are being copied to this node"},
	{"its state goes on from a copy", "it continues from a snapshot"},
	{"its state goes on from snapshot %s of the backup, of %s", "it continues from snapshot $1 of the backup, taken at $2"},
	{"its state goes on from snapshot %s, of %s: what was written after that is on %s only", "it continues from snapshot $1, taken at $2: newer data are only on $3"},
	{"its state goes back to snapshot %s, of %s (generation %s); what it is now is kept as a snapshot", "its data go back to snapshot $1, taken at $2 (generation $3); the present data are kept as a snapshot"},
	{"its state is as it was before", "its data are as they were before"},
	{"the take-over is called off: %s is back, and its state goes on with all the data that it has there", "the take-over is called off: $1 is back, and the service continues with all its data there"},
	{"its state is on %s and cannot leave it now", "its data are on $1 and cannot be moved now"},
	{"the state of %s (system %s) is there", "the data of $1 (system $2) are there"},
	{"the state of %s is not on %s any more", "the data of $1 are not on $2 any more"},

	// Why a snapshot exists.
	{"generation %s again", "restored from snapshot $1"},
	{"generation %s restored", "restored from snapshot $1"},
	{"ahead of generation %s", "before deploying generation $1"},
	{"before it returns to an earlier snapshot", "before a restore"},
	{"before its state was deleted", "before its data were deleted"},

	// What a backup holds.
	{"backup %s has 1 state and %s %s", "backup $1 has 1 snapshot and $2 $3"},
	{"backup %s has %s states and %s %s", "backup $1 has $2 snapshots and $3 $4"},

	// Failures.
	{"run isonomia-work: exit status 1: migration %s", "migration $1"},
	{"it did not last", "it ended soon after its start"},
	{"saving its state", "saving its data"},
	{"restoring its state", "restoring its data"},
	{"there is no room for the state of %s on %s", "there is no room for the data of $1 on $2"},
	{"the state of %s is lost", "the data of $1 are lost"},
	{"its state should be in %s", "its data should be in $1"},
	{"its run was cut off, and it is not known how far it came", "its run was interrupted, and may be incomplete"},
	{"it still ran after %s, which is all that it may take", "it was still running at its time limit of $1"},
	{"nothing heard for %s s", "no answer for $1 s"},
	{"it may still run since its node was down", "it may still be running, because its node was down"},
	{"intent %s of %s is not kept any more", "the deployment of $2 to go back to is no longer in the history"},
	{"the intent was replaced", "another deployment has replaced this one"},
	{"node %s is not fenced", "node $1 has not been down for long enough"},
	{"%s is not fenced", "$1 has not been down for long enough"},
	{"composing for the nodes that are left", "placing the services on the remaining nodes"},

	// Problems, which alerts store.
	{"no instance of %s is known to serve", "$1 appears to be down"},
	{"%s is without its agent for a while", "the agent of $1 is stopped for a while"},
	{"nobody has confirmed to have the recovery key", "nobody has confirmed saving the recovery key"},
}
