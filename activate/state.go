package activate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Stateful is the interface of modules whose instances have state.
//
// A state belongs to a component (a service in a container), not to an instance. Successive instances of a component
// use the same state. A state is absent, stopped (only the module can reach it) or live. Start makes it live, and
// creates it first if it is absent. Stop makes it stopped. When Stop has returned nil, no client can write any more,
// and nothing has been deleted. A stopped state is garbage until it is started again.
//
//	absent --Create--> stopped --Start--> live --Stop--> stopped --Delete--> absent
//	                   stopped <--Load--- (Dump of another one)
//
// Every method may be called again after a crash at any point.
type Stateful interface {
	Module

	// Create makes the component's state from the package's initial contents, and leaves it stopped. If the state
	// exists, Create does nothing. An interrupted creation is repeated from the beginning.
	Create(ctx context.Context, in Instance) error

	// Dump makes a complete, consistent and portable copy of the state as files. The same state gives the same bytes. dir is an empty
	// directory; Payload.Dir is dir or a directory of the module. final says that the state is stopped; otherwise clients may write during
	// the dump. Dump returns nil only after it has verified that the copy is complete: an exit status alone is not trusted.
	// For an absent state it returns a *LostError, unless the module is a FileState.
	Dump(ctx context.Context, in Instance, dir string, final bool) (Payload, error)

	// Load replaces the state with a payload from Dump; all later changes are lost. The state must not be live. Load
	// builds the new state beside the old one, compares it with the facts, and renames it into place. So an error or a
	// crash leaves either the old or the new state, complete. Load may move the files out of p.Dir, so each call needs
	// a new payload. If p.Dir is on the file system of StateDir, nothing is copied.
	Load(ctx context.Context, in Instance, p Payload) error

	// Verify compares the loaded state with the payload's facts. It changes nothing.
	Verify(ctx context.Context, in Instance, p Payload) error

	// Garbage returns the instances whose states are marked as garbage on this node, in the order of instance ids. Each has what
	// Delete needs. A marked state may belong to an instance that is about to start. So the caller must check which states are still
	// wanted, and call Stop before Delete.
	Garbage(ctx context.Context) ([]Instance, error)

	// Delete permanently removes a state that is garbage, and its mark. It returns a *NotGarbageError if the state is
	// live, or if no Create, Load, Start or Stop of this module has ever seen it. It returns nil if the state is
	// absent. The next call finishes an interrupted deletion.
	Delete(ctx context.Context, in Instance) error
}

// Payload is a state as files.
type Payload struct {
	// Dir is the directory whose files are the state. If Dump returns a directory of the module, the caller may only
	// read it, and only until the next Start.
	Dir string

	// HostPath says that Dir is a host path, which may be a single file. No symlink is followed on the way to it.
	HostPath bool

	// Facts are measurements that Dump took, for Verify and for people: the rows of each table, a revision. They are small, and
	// equal for equal states. They are nil for an imported archive; Verify then only checks the integrity of the loaded state.
	Facts map[string]string

	// Server is the product and version that wrote the dump, as "postgresql 15.8". Schema is a digest of the definitions,
	// without rows and counters. Either may be "". When one changes, the next snapshot is verified at once.
	Server, Schema string

	// Ownership says that owners, modes and times of the files are part of the state. Otherwise only names and contents are.
	Ownership bool

	// Left lists, for people, the files that the payload omits and that are not recreated automatically: "app.sock (a socket)".
	Left []string

	// Arrives tells Load that the state comes from another node. What this node's server has of an earlier stay,
	// such as roles, is then out of date.
	Arrives bool

	// Omit, unless it is nil, lets Load go on without derived data that cannot be computed again, such as the rows of a
	// materialized view. It is told what is missing, and why. Salvage extends that to indexes and constraints.
	Omit    func(what string) `json:"-"`
	Salvage bool

	// Live says that Dir is the state itself, which may change while it is read. A live payload is good for a warm
	// copy, never for a snapshot. Dump sets it only if final is false.
	Live bool
}

// ErrBusy is wrapped by the error of a Dump that gave way to the application's locks. A later one may succeed.
var ErrBusy = errors.New("the snapshot was abandoned to avoid blocking the application")

// ErrUntried is wrapped by the error of a load that says nothing about its payload: this node lacks a program, space or memory.
var ErrUntried = errors.New("could not try")

// Untried returns err wrapped in ErrUntried, unless it is nil or wraps it already.
func Untried(err error) error {
	if err == nil || errors.Is(err, ErrUntried) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUntried, err)
}

// NotGarbageError says that a state was not deleted, because it is in use or this module never managed it.
type NotGarbageError struct {
	Service string
	Reason  string
}

func (e *NotGarbageError) Error() string {
	return fmt.Sprintf("delete the data of %q: %s", e.Service, e.Reason)
}

// FactsError lists the differences between a state and the facts of its dump.
type FactsError struct {
	Differences []string // "rows.staff: 3, not 4"; at most maxDifferences, sorted
	More        int      // the number of further differences
}

const maxDifferences = 5

func (e *FactsError) Error() string {
	s := "the service's data differs from the data that was dumped: " + strings.Join(e.Differences, "; ")
	if e.More > 0 {
		s += fmt.Sprintf("; and %d more", e.More)
	}
	return s
}

// CompareFacts returns a *FactsError if got differs from want. If want is nil, it returns nil.
func CompareFacts(want, got map[string]string) error {
	if want == nil {
		return nil
	}
	all := maps.Clone(want)
	maps.Copy(all, got)
	var e FactsError
	for _, name := range slices.Sorted(maps.Keys(all)) {
		w, wanted := want[name]
		g, there := got[name]
		if wanted == there && w == g {
			continue
		}
		if len(e.Differences) == maxDifferences {
			e.More++
			continue
		}
		e.Differences = append(e.Differences, fmt.Sprintf("%s: %s, not %s", name, orAbsent(g, there), orAbsent(w, wanted)))
	}
	if e.Differences == nil {
		return nil
	}
	return &e
}

func orAbsent(s string, there bool) string {
	if !there {
		return "absent"
	}
	return s
}
