package usage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"iter"
	"math"
	"math/bits"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/health"
)

// A record is a sample in bytes. DESIGN.md draws the format.
const (
	recordMagic   = "\xffsm"
	recordVersion = "\x01"
	recordStart   = recordMagic + recordVersion
	headerSize    = len(recordStart) + 8
)

// storedWork has the kinds of subjects at their stored numbers.
var storedWork = []health.Work{wholeMachine.work, health.ServiceWork, health.BuildWork, health.VerificationWork, health.DrillWork, health.OwnWork, health.ForeignWork}

// unit returns what a stored 1 stands for.
func (m measure) unit() float64 {
	if m == cpu || m == waited || m >= cpuStall && m <= steal {
		return 1e-4
	}
	return 1
}

func encode(s sample) []byte {
	body := binary.AppendUvarint(nil, uint64(s.end.UnixMilli()))
	body = binary.AppendUvarint(body, uint64(s.span.Milliseconds()))
	for _, who := range s.sorted() {
		body = appendRow(body, who, s.rows[who])
	}
	return frame(body)
}

func frame(body []byte) []byte {
	header := binary.LittleEndian.AppendUint32([]byte(recordStart), uint32(len(body)))
	return slices.Concat(binary.LittleEndian.AppendUint32(header, crc32.ChecksumIEEE(body)), body)
}

func appendRow(b []byte, who subject, f *figures) []byte {
	var present uint64
	for m := range measures {
		if f.has(m) {
			present |= 1 << m
		}
	}
	if present == 0 {
		return b
	}
	b = binary.AppendUvarint(b, uint64(slices.Index(storedWork, who.work)))
	for _, name := range []string{who.System, who.Name} {
		b = append(binary.AppendUvarint(b, uint64(len(name))), name...)
	}
	b = binary.AppendUvarint(b, present)
	for m := range measures {
		if f.has(m) {
			b = binary.AppendUvarint(b, uint64(math.Round(max(0, f[m])/m.unit())))
		}
	}
	return b
}

// encodeWithin adds up the least services of s as otherServices, until its record has at most so many bytes.
func encodeWithin(s sample, limit int) []byte {
	record := encode(s)
	if len(record) <= limit {
		return record
	}
	least := s.leastFirst()
	for len(record) > limit && len(least) > 0 {
		for excess := len(record) - limit; excess > 0 && len(least) > 0; least = least[1:] {
			excess -= len(appendRow(nil, least[0], s.rows[least[0]]))
			s.of(otherServices).addAll(s.rows[least[0]])
			delete(s.rows, least[0])
		}
		record = encode(s)
	}
	return record
}

// leastFirst orders the subjects that have a name by their largest share of anything.
func (r rows) leastFirst() []subject {
	all := r.consumed()
	shares := make(map[subject]float64, len(r))
	for who, f := range r {
		for m := range measures {
			if share := f[m] / all[m]; share > shares[who] {
				shares[who] = share
			}
		}
	}
	named := slices.DeleteFunc(r.sorted(), func(who subject) bool { return who.Service == Service{} })
	slices.SortStableFunc(named, func(a, b subject) int { return cmp.Compare(shares[a], shares[b]) })
	return named
}

// selection says under which subject a row is read, if at all.
type selection func(subject) (as subject, wanted bool)

func everything(who subject) (subject, bool) { return who, true }

// decode yields the samples of all whole records. It skips damage, and records of other versions.
func decode(data []byte, choose selection) iter.Seq[sample] {
	return func(yield func(sample) bool) {
		for rest := data; len(rest) > 0; {
			_, rest, _ = bytes.Cut(rest, []byte(recordStart))
			body, after, whole := cutBody(rest)
			if !whole {
				continue
			}
			rest = after
			if s, ok := decodeBody(body, choose); ok && !yield(s) {
				return
			}
		}
	}
}

// cutBody takes what follows recordStart.
func cutBody(b []byte) (body, after []byte, whole bool) {
	const sizeAndSum = headerSize - len(recordStart)
	if len(b) < sizeAndSum {
		return nil, nil, false
	}
	size := binary.LittleEndian.Uint32(b)
	sum := binary.LittleEndian.Uint32(b[4:])
	b = b[sizeAndSum:]
	if uint64(size) > uint64(len(b)) {
		return nil, nil, false
	}
	return b[:size], b[size:], crc32.ChecksumIEEE(b[:size]) == sum
}

func decodeBody(body []byte, choose selection) (sample, bool) {
	in := fields{rest: body}
	s := newSample()
	s.end = time.UnixMilli(int64(in.number()))
	s.span = time.Duration(min(in.number(), uint64(Retention.Milliseconds()))) * time.Millisecond
	for len(in.rest) > 0 {
		work := in.number()
		name := Service{in.text(), in.text()}
		f := in.figures()
		if work >= uint64(len(storedWork)) { // of a later release
			continue
		}
		if who, wanted := choose(subject{storedWork[work], name}); wanted {
			s.of(who).addAll(&f)
		}
	}
	return s, !in.broken && s.span > 0
}

// fields reads a record's body. After a fault it is empty.
type fields struct {
	rest   []byte
	broken bool
}

func (in *fields) number() uint64 {
	n, size := binary.Uvarint(in.rest)
	if size <= 0 {
		*in = fields{broken: true}
		return 0
	}
	in.rest = in.rest[size:]
	return n
}

func (in *fields) text() string {
	size := in.number()
	if size > uint64(len(in.rest)) {
		*in = fields{broken: true}
		return ""
	}
	text := string(in.rest[:size])
	in.rest = in.rest[size:]
	return text
}

// figures skips the measures of later releases.
func (in *fields) figures() figures {
	f := unknown
	for present := in.number(); present != 0; present &= present - 1 {
		n := in.number()
		if m := measure(bits.TrailingZeros64(present)); m < measures {
			f[m] = float64(n) * m.unit()
		}
	}
	return f
}
