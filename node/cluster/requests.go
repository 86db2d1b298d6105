package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/raftfsm"
	"github.com/isonomia-mesh/isonomia/raftfsm/codec"
)

// AsError returns any error as an api.Error.
func AsError(err error) *api.Error {
	var e *api.Error
	var refused *state.ResultError
	switch {
	case errors.As(err, &e):
		return e
	case errors.As(err, &refused):
		return &api.Error{Code: codeOf(refused.Result.Code), Message: err.Error()}
	case errors.Is(err, codec.ErrTooLarge):
		return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("%v (an entry can have at most %d MiB)", err, codec.MaxEntryBytes>>20), Hint: "Split the change into smaller requests."}
	case errors.Is(err, raftfsm.ErrNoQuorum), errors.Is(err, context.DeadlineExceeded):
		return &api.Error{Code: api.CodeNoQuorum, Message: "no leader of the cluster answered in time: " + err.Error(),
			Hint: "See isonomia members; more than half of the voting nodes (voters) must be up."}
	}
	return &api.Error{Code: api.CodeFailed, Message: err.Error()}
}

func codeOf(c state.Code) string {
	switch c {
	case state.ErrStale:
		return api.CodeStale
	case state.ErrUnknown, state.ErrRevoked:
		return api.CodeNotFound
	case state.ErrConflict, state.ErrPhase:
		return api.CodeConflict
	case state.ErrDenied:
		return api.CodeDenied
	}
	return api.CodeFailed
}

// SystemOf returns the system that a request names, or the default one.
func SystemOf(name string) string { return cmp.Or(name, api.DefaultSystem) }

// CheckSystem refuses what cannot be the name of a system.
func CheckSystem(name string) error {
	if state.ValidSystem(SystemOf(name)) {
		return nil
	}
	return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q is not a valid system name", name), Hint: config.NameHint}
}
