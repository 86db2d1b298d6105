package keeper

import "strings"

// OneOffModule is the prefix of the start ids of one-off commands ("isonomia run").
const OneOffModule = "run"

// specForHostsFile returns the spec for writing a container's hosts file. In a one-off container, the service's name must resolve to the serving instances.
func (s Spec) specForHostsFile() Spec {
	if s.Container != nil && s.isOneOff() {
		s.Service = s.Container.Hostname
	}
	return s
}

func (s Spec) isOneOff() bool { return strings.HasPrefix(s.ID, OneOffModule+":") }
