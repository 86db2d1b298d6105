package keeper

import (
	"bytes"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
)

// splitter cuts a stream of bytes into lines. It keeps at most one unfinished line of logs.MaxLine bytes.
type splitter struct {
	partial []byte
	open    bool // a piece of this line was handed out
}

// feed hands out every line that is complete after b, and every full piece of an overlong one (cut). The slice given
// to emit is valid only during the call. Once emit returns false it is not called for further lines of b: feed only
// counts those, and returns how many they were. A service that floods its log costs little more than reading it.
func (s *splitter) feed(b []byte, emit func(text []byte, cut bool) bool) (skipped int) {
	for len(b) > 0 {
		i := bytes.IndexByte(b, '\n')
		if i < 0 {
			s.piece(b, false, emit)
			return 0
		}
		more := s.piece(b[:i], true, emit)
		b = b[i+1:]
		if end := bytes.LastIndexByte(b, '\n') + 1; !more && end > 0 {
			s.piece(b[end:], false, emit)
			return bytes.Count(b[:end], []byte{'\n'})
		}
	}
	return 0
}

// piece adds to the unfinished line; done ends it. It returns the last result of emit.
func (s *splitter) piece(line []byte, done bool, emit func([]byte, bool) bool) (more bool) {
	more = true
	for len(s.partial)+len(line) > logs.MaxLine {
		n := logs.MaxLine - len(s.partial)
		more = emit(append(s.partial, line[:n]...), true)
		s.partial, line, s.open = nil, line[n:], true
	}
	if !done {
		s.partial = append(s.partial, line...)
		return more
	}
	s.open = false
	switch {
	case len(s.partial) == 0:
		more = emit(line, false)
	default:
		more = emit(append(s.partial, line...), false)
		s.partial = nil // not [:0]: an idle service keeps no buffer
	}
	return more
}

// flush hands out what there is of an unfinished line, as a piece.
func (s *splitter) flush(emit func([]byte, bool) bool) {
	if len(s.partial) > 0 {
		emit(s.partial, true)
		s.partial, s.open = nil, true
	}
}

// end hands out what the stream ended with, if it did not end with a newline.
func (s *splitter) end(emit func([]byte, bool) bool) {
	if len(s.partial) > 0 || s.open {
		emit(s.partial, false)
		s.partial, s.open = nil, false
	}
}
