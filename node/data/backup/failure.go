package backup

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/repository"
)

const maxFailureMessageBytes = 1 << 10 // limit for a failure message stored in State

var errBackupIncomplete = errors.New("the backup lacks")

var failureCausesByError = []struct {
	err   error
	cause state.FailureCause
}{
	{remote.ErrLogin, state.CauseLogin}, {remote.ErrDenied, state.CauseLogin}, {remote.ErrUntrusted, state.CauseLogin},
	{remote.ErrFull, state.CauseFull}, {remote.ErrUnavailable, state.CauseUnavailable}, {remote.ErrMissing, state.CauseMissing},
	{errCredentialsLost, state.CauseKeys}, {repository.ErrUnknownKey, state.CauseKeys}, {repository.ErrDamaged, state.CauseDamaged},
	{errTakeOverIncomplete, state.CauseMissing}, {errBackupIncomplete, state.CauseSource}, {remote.ErrLifecycle, state.CauseLifecycle},
	{remote.ErrCapped, state.CauseUnavailable},
}

func failureCauseOf(err error) state.FailureCause {
	for _, c := range failureCausesByError {
		if errors.Is(err, c.err) {
			return c.cause
		}
	}
	return state.CauseOther
}

func isRemoteWideFailure(err error) bool {
	return slices.Contains([]state.FailureCause{state.CauseLogin, state.CauseFull, state.CauseUnavailable, state.CauseMissing}, failureCauseOf(err))
}

func toRemoteFailure(err error, now time.Time) state.RemoteFailure {
	if err == nil {
		return state.RemoteFailure{}
	}
	return state.RemoteFailure{Cause: failureCauseOf(err), Message: sanitizeMessage(err.Error()), Since: now}
}

// sanitizeMessage shortens a message, which may come from a remote server, and makes it valid UTF-8, as the Raft log requires.
func sanitizeMessage(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	return strings.ToValidUTF8(text[:min(len(text), maxFailureMessageBytes)], "")
}

func joinTruncated(list []string, most int, separator string) string {
	if more := len(list) - most; more > 0 {
		list = append(list[:most:most], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(list, separator)
}
