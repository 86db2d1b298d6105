package codec

import (
	"errors"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Limits of one log entry. A proposer splits anything larger (state.Part).
const (
	EntryVersion  = 1       // first byte of an entry
	MaxEntryBytes = 1 << 20 // encoded, version byte included
	MaxCommands   = 1024    // per entry, not counting the leader's From command

	groupBytes = MaxEntryBytes / 2 // limit for an entry in which Group combines commands; a single command may be larger

	maxNesting  = 16      // deepest command is 6
	maxElements = 1 << 17 // of one array or map in an entry
)

// ErrTooLarge means that the commands do not fit in one entry.
var ErrTooLarge = errors.New("too large for a raft log entry")

// MustUpgradeError means that this binary does not understand something in the log or in a checkpoint. The node keeps
// its last State, keeps its services running, and does not lead.
type MustUpgradeError struct {
	Index uint64 // log index of the entry; 0 when it is a checkpoint or not in the log yet
	What  string // the thing that is not understood
	Err   error  // the cause; may be nil
}

func (e *MustUpgradeError) Error() string {
	at := ""
	if e.Index != 0 {
		at = fmt.Sprintf(" (entry %d)", e.Index)
	}
	if e.Err != nil {
		return fmt.Sprintf("this node must be upgraded: %s%s: %v", e.What, at, e.Err)
	}
	return fmt.Sprintf("this node must be upgraded: %s%s", e.What, at)
}

func (e *MustUpgradeError) Unwrap() error { return e.Err }

// modes is a matching pair of encoder and decoder.
type modes struct {
	enc cbor.EncMode
	dec cbor.DecMode
}

// Marshal encodes a value.
func (m modes) Marshal(v any) ([]byte, error) { return m.enc.Marshal(v) }

// Unmarshal decodes a value into what v points to.
func (m modes) Unmarshal(b []byte, v any) error { return m.dec.Unmarshal(b, v) }

var (
	entryModes = newModes(maxElements, cbor.ExtraDecErrorUnknownField)
	Replies    = newModes(maxElements, cbor.ExtraDecErrorNone) // a newer leader may send unknown fields
	tableModes = newModes(1<<22, cbor.ExtraDecErrorUnknownField)
)

// newModes returns the project's CBOR modes: core deterministic, times as RFC 3339 in UTC with nanoseconds.
//
// Decoders of commands and State reject unknown fields. Otherwise two versions could compute different States from one
// entry. All decoders accept invalid UTF-8, because a service's last output may be cut within a character and its entry
// must still apply.
func newModes(elements int, unknown cbor.ExtraDecErrorCond) modes {
	eo := cbor.CoreDetEncOptions()
	eo.Time = cbor.TimeRFC3339NanoUTC
	do := cbor.DecOptions{
		DupMapKey:         cbor.DupMapKeyEnforcedAPF,
		IndefLength:       cbor.IndefLengthForbidden,
		TagsMd:            cbor.TagsForbidden,
		UTF8:              cbor.UTF8DecodeInvalid,
		ExtraReturnErrors: unknown,
		MaxNestedLevels:   maxNesting,
		MaxArrayElements:  elements,
		MaxMapPairs:       elements,
	}
	enc, encErr := eo.EncMode()
	dec, decErr := do.DecMode()
	if err := errors.Join(encErr, decErr); err != nil {
		panic(err) // options are constants
	}
	return modes{enc, dec}
}

// item is one command of an entry.
type item struct {
	_    struct{} `cbor:",toarray"`
	Kind uint64
	Body cbor.RawMessage
}

// EncodeCommands returns a log entry. It checks that DecodeCommands can read it, because a bad entry in the log would
// stop every node.
func EncodeCommands(cmds []state.Command) ([]byte, error) {
	if len(cmds) == 0 || len(cmds) > MaxCommands+1 {
		return nil, fmt.Errorf("cannot write a change of %d operations to the cluster state: a change must have 1 to %d", len(cmds), MaxCommands)
	}
	items := make([]item, len(cmds))
	for i, c := range cmds {
		k, ok := kindOfCommand(c)
		if !ok {
			return nil, fmt.Errorf("internal error: cannot write a change to the cluster state: no command number is registered for the type %T", c)
		}
		body, err := entryModes.enc.Marshal(c)
		if err != nil {
			return nil, fmt.Errorf("encode command %T: %w", c, err)
		}
		items[i] = item{Kind: k.number, Body: body}
	}
	list, err := entryModes.enc.Marshal(items)
	if err != nil {
		return nil, fmt.Errorf("encode entry: %w", err)
	}
	entry := append([]byte{EntryVersion}, list...)
	if len(entry) > MaxEntryBytes {
		return nil, fmt.Errorf("cannot write a change to the cluster state (%d operations, %d bytes): %w", len(cmds), len(entry), ErrTooLarge)
	}
	_, err = DecodeCommands(entry)
	if errors.As(err, new(*cbor.MaxArrayElementsError)) || errors.As(err, new(*cbor.MaxMapPairsError)) {
		return nil, fmt.Errorf("cannot write a change to the cluster state that has a list of more than %d elements: %w", maxElements, ErrTooLarge)
	}
	return entry, err
}

// Group splits commands, in order, into entries of at most half the size limit. A larger command gets its own entry.
func Group(cmds []state.Command) ([][]state.Command, error) {
	var groups [][]state.Command
	first, size := 0, 0
	for i, c := range cmds {
		body, err := entryModes.enc.Marshal(c)
		if err != nil {
			return nil, fmt.Errorf("encode command %T: %w", c, err)
		}
		if i > first && (size+len(body) > groupBytes || i-first == MaxCommands) {
			groups, first, size = append(groups, cmds[first:i]), i, 0
		}
		size += len(body)
	}
	if first < len(cmds) {
		groups = append(groups, cmds[first:])
	}
	return groups, nil
}

// DecodeCommands reads a log entry. It returns a *MustUpgradeError for a newer version, an unknown kind or an unknown
// field.
func DecodeCommands(entry []byte) ([]state.Command, error) {
	switch {
	case len(entry) == 0:
		return nil, errors.New("decode raft log entry: the entry is empty")
	case len(entry) > MaxEntryBytes:
		return nil, fmt.Errorf("decode entry of %d bytes: %w", len(entry), ErrTooLarge)
	case entry[0] > EntryVersion:
		return nil, &MustUpgradeError{What: fmt.Sprintf("entries of version %d", entry[0])}
	case entry[0] != EntryVersion:
		return nil, fmt.Errorf("decode entry: version %d", entry[0])
	}
	var items []item
	if err := entryModes.dec.Unmarshal(entry[1:], &items); err != nil {
		return nil, fmt.Errorf("decode entry: %w", err)
	}
	if len(items) == 0 || len(items) > MaxCommands+1 {
		return nil, fmt.Errorf("decode entry of %d commands: want 1 to %d", len(items), MaxCommands)
	}
	cmds := make([]state.Command, len(items))
	for i, it := range items {
		c, err := decodeItem(it)
		if err != nil {
			return nil, err
		}
		cmds[i] = c
	}
	return cmds, nil
}

func decodeItem(it item) (state.Command, error) {
	k, ok := kindByNumber(it.Kind)
	if !ok {
		return nil, &MustUpgradeError{What: fmt.Sprintf("commands of kind %d", it.Kind)}
	}
	c, err := k.decode(it.Body)
	if unknown := (*cbor.UnknownFieldError)(nil); errors.As(err, &unknown) {
		return nil, &MustUpgradeError{What: "a field of " + k.typ.String(), Err: err}
	}
	if err != nil {
		return nil, fmt.Errorf("decode %s: %w", k.typ, err)
	}
	return c, nil
}
