package wording

// phrases has each stored phrase, in which %s stands for one word, and what is shown for it, in which $1 is the first such word.
var phrases = []struct{ stored, shown string }{
	// Why an update interrupts a service.
	{"it has a state", "only one instance may use its data"},
	{"its type works like that", "its type cannot run two instances at once"},
	{"only one may run", "only one instance may run at a time"},
	{"its update block says so", "its update block requires the old instance to stop first"},
	{"the one that runs has its port to itself", "the running instance cannot share its port"},

	// What an instance waits for.
	{"the new %s has to prove itself first", "stops once the new $1 has stayed healthy"},
	{"%s on %s has to prove itself first", "waiting for $1 on $2 to stay healthy"},
	{"%s on %s has to prove itself", "waiting for $1 on $2 to stay healthy"},
	{"obsolete %s on %s is %s", "the old $1 on $2 is $3"},
	{"%s on %s is replaced first", "waiting for $1 on $2 to be replaced"},
	{"the generation is not prepared yet", "waiting for the other services of this deployment to be prepared"},
	{"its state must be saved first", "the service's data must be saved first"},
	{"no node that has its state is up", "no node that has the service's data is up"},
	{"its state is in another server", "the service's data is in another database server"},
	{"its state has to be saved before it returns to a snapshot", "the service's current data must be saved before the snapshot is restored"},
	{"its state has to be saved before its schema changes", "the service's data must be saved before the migration"},
	{"its state is on %s", "the service's data is on $1"},
	{"its state is not restored yet", "the service's data is not restored yet"},
	{"the state of the one that it replaces could not be saved", "the data of the old instance could not be saved"},
	{"the state of the one that it replaces has to be saved first", "the data of the old instance must be saved first"},
	{"waits: another state is moving to %s", "waiting while the data of another service moves to $1"},
	{"waits: another state is moving", "waiting while the data of another service moves"},
	{"waits: %s other states are moving to %s", "waiting while the data of $1 other services moves to $2"},
	{"waits: %s other states are moving", "waiting while the data of $1 other services moves"},

	// What happens to a service's data.
	{"its state moves with it", "its data moves with it"},
	{"its state goes to another node", "the service's data moves to another node"},
	{"its state moves to another node", "the service's data moves to another node"},
	{"its state moves to another server", "the service's data moves to another database server"},
	{"its state is on its way here", "the service's data is being copied to this node"},
	{"its state goes on from a copy", "the service continues from a snapshot"},
	{"its state goes on from snapshot %s of the backup, of %s", "the service continues from snapshot $1 of the backup, taken at $2"},
	{"its state goes on from snapshot %s, of %s: what was written after that is on %s only", "the service continues from snapshot $1, taken at $2: newer data is only on $3"},
	{"its state goes back to snapshot %s, of %s (generation %s); what it is now is kept as a snapshot", "the service's data is restored from snapshot $1, taken at $2 (generation $3); the current data is kept as a snapshot"},
	{"its state is as it was before", "the service's data is the same as before"},
	{"the take-over is called off: %s is back, and its state goes on with all the data that it has there", "the take-over is called off: $1 is online again, and the service continues with all its data on that node"},
	{"its state is on %s and cannot leave it now", "the service's data is on $1 and cannot be moved now"},
	{"the state of %s (system %s) is there", "the data of $1 (system $2) is on that node"},
	{"the state of %s is not on %s any more", "the data of $1 is not on $2 any more"},

	// Why a snapshot exists.
	{"generation %s again", "restored from snapshot $1"},
	{"generation %s restored", "restored from snapshot $1"},
	{"ahead of generation %s", "before deploying generation $1"},
	{"before it returns to an earlier snapshot", "before a restore"},
	{"for the second copy", "to keep a second copy on another node"},
	{"ahead of another service's restore", "before the restore of another service"},
	{"moves to another node", "before a move to another node"},
	{"moves to another server", "before a move to another database server"},
	{"moves onto the mirror or off it", "before a move onto or off the mirror"},
	{"before its state was deleted", "before the service's data was deleted"},

	// What a backup holds.
	{"backup %s has 1 state and %s %s", "backup $1 has 1 snapshot and $2 $3"},
	{"backup %s has %s states and %s %s", "backup $1 has $2 snapshots and $3 $4"},

	// Failures.
	{"run isonomia-work: exit status 1: migration %s", "migration $1"},
	{"it did not last", "the new instance exited soon after it started"},
	{"saving its state", "saving its data"},
	{"restoring its state", "restoring its data"},
	{"there is no room for the state of %s on %s", "there is not enough disk space for the data of $1 on $2"},
	{"its data were lost with %s", "its data was lost with node $1"},
	{"the state of %s is lost", "the data of $1 is lost"},
	{"its state should be in %s", "the service's data should be in $1"},
	{"its run was cut off, and it is not known how far it came", "the run was interrupted, and may be incomplete"},
	{"it still ran after %s, which is all that it may take", "the program was still running at its time limit of $1"},
	{"nothing heard for %s s", "no answer for $1 s"},
	{"it may still run since its node was down", "the instance may still be running, because its node was down"},
	{"intent %s of %s is not kept any more", "the deployment of $2 to roll back to is no longer in the history"},
	{"the intent was replaced", "another deployment has replaced this one"},
	{"node %s is not fenced", "node $1 has not been down long enough for a failover"},
	{"%s is not fenced", "$1 has not been down long enough for a failover"},
	{"composing for the nodes that are left", "placing the services on the remaining nodes"},
	{"its take-over was given up", "the service's take-over was abandoned"},
	{"after its crash it waits to compare its data with a replica's", "the primary has crashed, and waits to compare its data with a replica's"},
	{"its copy has been down since the primary last confirmed it, so only a person may promote it", "the replica has been down since the primary last confirmed that it was in sync, so only a user may promote it"},
	{"without it %s of %s voters are there, and nothing could be decided", "without this node, $1 of $2 voters would be up, so the cluster would have no quorum"},
	{"its old copy of %s (system %s) is not saved yet", "the node's old data of $1 (system $2) is not saved as a snapshot yet"},

	// Problems, which alerts store.
	{"no instance of %s is known to serve", "$1 appears to be down"},
	{"%s is without its agent for a while", "the agent of $1 is temporarily stopped"},
	{"nobody has confirmed to have the recovery key", "nobody has confirmed saving the recovery key"},
}
