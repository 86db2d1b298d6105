package logs

import (
	"bytes"
	"time"
)

// MaxLine is how many bytes of text one log record holds; a longer line goes on in further records.
const MaxLine = 16 << 10

const TimeFormat = "2006-01-02T15:04:05.000Z"

// Line is one record of a log.
type Line struct {
	Time   time.Time // UTC, milliseconds
	Stream byte      // 'o' stdout, 'e' stderr, 'k' the keeper's own
	Cut    bool      // the line goes on in the next record of this stream
	Text   string
	End    Position // after the record; set by the readers of a log
}

// String returns the record as it stands in the file, without the newline.
func (l Line) String() string {
	return string(bytes.TrimSuffix(Append(nil, l.Time, l.Stream, l.Cut, l.Text), []byte("\n")))
}

// Append appends one record with its newline. text holds no newline.
func Append[T string | []byte](dst []byte, at time.Time, stream byte, cut bool, text T) []byte {
	return AppendAfterTime(at.UTC().AppendFormat(dst, TimeFormat), stream, cut, text)
}

// AppendAfterTime appends the rest of a record to its time.
func AppendAfterTime[T string | []byte](dst []byte, stream byte, cut bool, text T) []byte {
	dst = append(dst, ' ', stream)
	if cut {
		dst = append(dst, '+')
	}
	dst = append(dst, ' ')
	dst = append(dst, text...)
	return append(dst, '\n')
}

// StreamOf returns the stream of a record with its newline, or 0 for another line. It is much faster than Parse, and checks less.
func StreamOf(line []byte) byte {
	const n = len(TimeFormat)
	if len(line) < n+4 || line[n-1] != 'Z' || line[n] != ' ' {
		return 0
	}
	return line[n+1]
}

// Parse reads one record without its newline. For a line that is no record (torn by a crash, written by another
// program) ok is false. Pure; never looks beyond b.
func Parse(b []byte) (l Line, ok bool) {
	const n = len(TimeFormat)
	if len(b) < n+3 || b[n] != ' ' || len(b) > n+4+MaxLine {
		return Line{}, false
	}
	at, err := time.Parse(TimeFormat, string(b[:n]))
	if err != nil || at.Format(TimeFormat) != string(b[:n]) { // Parse is generous: a comma, a sign
		return Line{}, false
	}
	l = Line{Time: at, Stream: b[n+1]}
	if l.Stream != 'o' && l.Stream != 'e' && l.Stream != 'k' {
		return Line{}, false
	}
	rest := b[n+2:]
	if rest[0] == '+' {
		l.Cut, rest = true, rest[1:]
	}
	if len(rest) == 0 || rest[0] != ' ' || bytes.IndexByte(rest, '\n') >= 0 {
		return Line{}, false
	}
	l.Text = string(rest[1:])
	return l, true
}
