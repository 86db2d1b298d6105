package leader

import "time"

// GoneSince returns when this agent first saw a node as down or away in State; zero if it is neither.
func (l *Leader) GoneSince(node string) time.Time {
	l.down.mu.Lock()
	defer l.down.mu.Unlock()
	return l.down.nodes[node].since
}
