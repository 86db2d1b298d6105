package keeper

import "strings"

// OneOffModule begins the ids of the starts that are for one command, beside the instances that serve.
const OneOffModule = "run"

// forNames returns the spec by which a container's hosts file is written. In a one-off, the service's name must lead to
// those that serve, and not to itself.
func (s Spec) forNames() Spec {
	if s.Container != nil && s.isOneOff() {
		s.Service = s.Container.Hostname
	}
	return s
}

func (s Spec) isOneOff() bool { return strings.HasPrefix(s.ID, OneOffModule+":") }
