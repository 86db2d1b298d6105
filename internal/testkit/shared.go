package testkit

// SharedMachine names the variable that makes an agent ignore the stalls and the other programs of the machine, which all tests
// overload together. With the value OwnGroups it still reports the limits of its control groups, and the waits for them.
const (
	SharedMachine = "ISONOMIA_TEST_SHARED_MACHINE"
	OwnGroups     = "own-groups"
)
