// Package previews decides about systems that are copies of another system, or that expire: who may become one, what a copy must leave to its
// source, and how each volume of the source is copied.
package previews

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Terms are what a deployment asks for. The zero value leaves the system as it is.
type Terms struct {
	CopyOf string
	TTL    *time.Duration // counts from the deployment; 0 ends the expiry
}

// ErrEnding refuses the deployment of a system whose data is being deleted.
var ErrEnding = errors.New("the system has expired, and its data is being deleted")

// Change returns the command that gives a system its terms. It refuses to turn a system with data of its own into a copy, or to let it expire:
// a wrong --system would otherwise delete production.
func Change(s *state.State, system string, asked Terms, now time.Time) (state.SetPreview, error) {
	was := s.Previews.At(system)
	c := state.SetPreview{System: system, Preview: was, Was: was, Intent: s.Systems.At(system).Intent}
	if was.Ending && (s.HasServicesOrData(system) || s.HasSnapshotsOf(system)) {
		return c, ErrEnding
	}
	if was.Ending { // only nodes that are down still have files, and those never start on them
		c.Preview = state.Preview{}
	}
	isPreview := !c.Preview.Equal(state.Preview{})
	if asked.CopyOf != "" && asked.CopyOf != c.Preview.CopyOf {
		switch {
		case asked.CopyOf == system:
			return c, fmt.Errorf("%s cannot be a copy of itself", system)
		case s.HasServicesOrData(system) || !isPreview && hasOwnSnapshots(s, system):
			return c, fmt.Errorf("the system %s exists already, and is no copy of %s", system, asked.CopyOf)
		}
		c.Preview.CopyOf = asked.CopyOf
	}
	switch {
	case asked.TTL == nil:
	case *asked.TTL <= 0:
		c.Preview.Expires, c.Preview.TTL = time.Time{}, 0
	case !isPreview && (s.HasServicesOrData(system) || hasOwnSnapshots(s, system)):
		return c, fmt.Errorf("the system %s exists already, and only a new system or a copy can get an expiry, which deletes all its data", system)
	default:
		c.Preview.Expires = now.Add(*asked.TTL).UTC()
		if s.IsUpgraded() {
			c.Preview.TTL = *asked.TTL
		}
	}
	return c, nil
}

// hasOwnSnapshots leaves out imports, which a first deployment uploads before it is accepted.
func hasOwnSnapshots(s *state.State, system string) bool {
	for _, snap := range s.Snapshots.Refs(system + "/") {
		if snap.Kind() != state.SnapshotImported {
			return true
		}
	}
	return false
}

// With returns s as it would be after a command of Change.
func With(s *state.State, c state.SetPreview) *state.State {
	if c.Preview.Equal(c.Was) {
		return s
	}
	next := *s
	next.Previews = next.Previews.Set(c.System, c.Preview)
	return &next
}

// End returns the command that begins the removal of a temporary system.
func End(s *state.State, system string) state.SetPreview {
	was := s.Previews.At(system)
	return state.SetPreview{System: system, Preview: state.Preview{CopyOf: was.CopyOf, Expires: was.Expires, Ending: true}, Was: was, Intent: s.Systems.At(system).Intent}
}

// AwaitsNode reports whether a node has yet to delete files of a system, because it was down.
func AwaitsNode(s *state.State, system string) bool {
	for id, n := range s.Nodes.Refs("") {
		if s.IsMember(id) && slices.ContainsFunc(n.Discards, func(component string) bool { return strings.HasPrefix(component, system+"/") }) {
			return true
		}
	}
	return false
}
