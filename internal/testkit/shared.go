package testkit

// SharedMachine names the environment variable that makes an agent ignore the machine's stalls and other programs, because all tests overload it
// together. With the value OwnGroups, the agent still reports the limits of its own cgroups, and waits caused by them.
const (
	SharedMachine = "ISONOMIA_TEST_SHARED_MACHINE"
	OwnGroups     = "own-groups"
)
