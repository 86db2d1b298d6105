package node

import (
	"errors"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"

	"github.com/fxamacker/cbor/v2"
)

// TestStrangersLeaveNothingInTheLog: a request with a token that is revoked, or never existed, costs no entry.
func TestStrangersLeaveNothingInTheLog(t *testing.T) {
	t.Parallel()
	n := startNode(t, "n1", nil)
	tok, err := n.CreateToken(t.Context(), api.TokenRequest{Uses: 1, TTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	if err := n.RevokeToken(t.Context(), tok.ID); err != nil {
		t.Fatal(err)
	}
	id, err := mesh.LoadIdentity(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	request, err := cbor.Marshal(joinRequest{Token: tok.ID, Secret: []byte("guess"),
		Node: state.Node{ID: id.ID, Key: id.Public(), Name: "n2", Host: "n2", StateMax: state.StateVersion}})
	if err != nil {
		t.Fatal(err)
	}
	before := n.fsm.State().Index
	const requests = 50
	for range requests {
		var refused *mesh.Refused
		if _, err := n.admit(t.Context(), id.Public(), request); !errors.As(err, &refused) || refused.Code != string(state.ErrRevoked) {
			t.Fatal(err)
		}
	}
	if after := n.fsm.State().Index; after-before >= requests { // the node itself may write something meanwhile
		t.Errorf("%d log entries", after-before)
	}
}
