package plan

// ReadPort returns the port that leads to the replicas of a server, at the virtual addresses where port leads to its primary.
// It must never change: running instances have it in their settings.
func ReadPort(port int) int {
	const usual = 5433
	if port == usual {
		return usual + 1
	}
	return usual
}
