package build

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// signedText returns what the builder of a record signs.
func signedText(s *state.State, r state.BuildRecord) []byte {
	return fmt.Appendf(nil, "isonomia build %x %x %x", s.Cluster.ID, r.Input, r.Output)
}

// sign returns the record with its builder's signature.
func sign(s *state.State, key ed25519.PrivateKey, r state.BuildRecord) state.BuildRecord {
	r.Signature = ed25519.Sign(key, signedText(s, r))
	return r
}

// checkRecord returns an error unless a system may reuse a recorded build. In earlier releases any member could write
// records, and none were signed. An unsigned record is accepted only if its package is deployed, so that an upgrade
// restarts nothing.
func checkRecord(s *state.State, system string, r state.BuildRecord) error {
	builder := s.Nodes.At(r.Origin)
	newest, _ := s.Intent(system, s.Systems.At(system).Intent)
	switch {
	case len(r.Signature) == 0 && slices.Contains(slices.Collect(maps.Values(newest.Packages)), r.Output):
		return nil
	case !s.IsMember(r.Origin):
		return errors.New("the last build was done by a node that was removed")
	case builder.Role() != state.RoleManager:
		return fmt.Errorf("the last build was done by %s, which is a worker node, and the builds of workers are not trusted", builder.Name)
	case len(builder.Key) != ed25519.PublicKeySize || !ed25519.Verify(builder.Key, signedText(s, r), r.Signature):
		return fmt.Errorf("the record of the last build is not signed by %s, so that build is not trusted", builder.Name)
	}
	return nil
}
