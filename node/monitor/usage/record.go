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

// A record is the stored encoding of a sample. DESIGN.md shows the format.
const (
	recordMagic   = "\xffsm"
	recordVersion = "\x01"
	recordStart   = recordMagic + recordVersion
	headerSize    = len(recordStart) + 8
)

// workByStoredNumber lists the kinds of consumers. Their indexes are stored on disk.
var workByStoredNumber = []health.Work{wholeMachine.work, health.ServiceWork, health.BuildWork, health.VerificationWork, health.DrillWork, health.OwnWork, health.ForeignWork}

// storageUnit returns the amount of the measure that a stored integer 1 represents.
func (m measure) storageUnit() float64 {
	if m == cpuSeconds || m == latencySum || m >= cpuStall && m <= cpuSteal {
		return 1e-4
	}
	return 1
}

func encodeSample(s usageSample) []byte {
	body := binary.AppendUvarint(nil, uint64(s.end.UnixMilli()))
	body = binary.AppendUvarint(body, uint64(s.span.Milliseconds()))
	for _, who := range s.sortedSubjects() {
		body = appendRow(body, who, s.usageRows[who])
	}
	return addRecordHeader(body)
}

func addRecordHeader(body []byte) []byte {
	header := binary.LittleEndian.AppendUint32([]byte(recordStart), uint32(len(body)))
	return slices.Concat(binary.LittleEndian.AppendUint32(header, crc32.ChecksumIEEE(body)), body)
}

func appendRow(b []byte, who usageSubject, f *measureValues) []byte {
	var present uint64
	for m := range numMeasures {
		if f.has(m) {
			present |= 1 << m
		}
	}
	if present == 0 {
		return b
	}
	b = binary.AppendUvarint(b, uint64(slices.Index(workByStoredNumber, who.work)))
	for _, name := range []string{who.System, who.Name} {
		b = append(binary.AppendUvarint(b, uint64(len(name))), name...)
	}
	b = binary.AppendUvarint(b, present)
	for m := range numMeasures {
		if f.has(m) {
			b = binary.AppendUvarint(b, uint64(math.Round(max(0, f[m])/m.storageUnit())))
		}
	}
	return b
}

// encodeWithinLimit encodes s in at most limit bytes, by merging its smallest services into otherServices. It modifies s.
func encodeWithinLimit(s usageSample, limit int) []byte {
	record := encodeSample(s)
	if len(record) <= limit {
		return record
	}
	least := s.servicesSmallestFirst()
	for len(record) > limit && len(least) > 0 {
		for excess := len(record) - limit; excess > 0 && len(least) > 0; least = least[1:] {
			excess -= len(appendRow(nil, least[0], s.usageRows[least[0]]))
			s.getOrCreate(otherServices).addAll(s.usageRows[least[0]])
			delete(s.usageRows, least[0])
		}
		record = encodeSample(s)
	}
	return record
}

// servicesSmallestFirst sorts the named services by their largest share of any measure, in ascending order.
func (r usageRows) servicesSmallestFirst() []usageSubject {
	all := r.sumOfConsumers()
	shares := make(map[usageSubject]float64, len(r))
	for who, f := range r {
		for m := range numMeasures {
			if share := f[m] / all[m]; share > shares[who] {
				shares[who] = share
			}
		}
	}
	named := slices.DeleteFunc(r.sortedSubjects(), func(who usageSubject) bool { return who.Service == Service{} })
	slices.SortStableFunc(named, func(a, b usageSubject) int { return cmp.Compare(shares[a], shares[b]) })
	return named
}

// rowSelector decides whether a stored row is read, and under which subject it is counted.
type rowSelector func(usageSubject) (as usageSubject, wanted bool)

func selectAllRows(who usageSubject) (usageSubject, bool) { return who, true }

// decodeRecords yields the sample of each intact record in data. It skips damaged records, and records of other versions.
func decodeRecords(data []byte, choose rowSelector) iter.Seq[usageSample] {
	return func(yield func(usageSample) bool) {
		for rest := data; len(rest) > 0; {
			_, rest, _ = bytes.Cut(rest, []byte(recordStart))
			body, after, whole := cutRecordBody(rest)
			if !whole {
				continue
			}
			rest = after
			if s, ok := decodeRecordBody(body, choose); ok && !yield(s) {
				return
			}
		}
	}
}

// cutRecordBody splits off a record's body and verifies its checksum. b is the data that follows recordStart.
func cutRecordBody(b []byte) (body, after []byte, whole bool) {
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

func decodeRecordBody(body []byte, choose rowSelector) (usageSample, bool) {
	in := recordReader{rest: body}
	s := newSample()
	s.end = time.UnixMilli(int64(in.readUvarint()))
	s.span = time.Duration(min(in.readUvarint(), uint64(Retention.Milliseconds()))) * time.Millisecond
	for len(in.rest) > 0 {
		work := in.readUvarint()
		name := Service{in.readString(), in.readString()}
		f := in.readValues()
		if work >= uint64(len(workByStoredNumber)) { // skip a kind of resource consumer that only a later release knows
			continue
		}
		if who, wanted := choose(usageSubject{workByStoredNumber[work], name}); wanted {
			s.getOrCreate(who).addAll(&f)
		}
	}
	return s, !in.broken && s.span > 0
}

// recordReader decodes the fields of a record's body. After an error it has no data left.
type recordReader struct {
	rest   []byte
	broken bool
}

func (in *recordReader) readUvarint() uint64 {
	n, size := binary.Uvarint(in.rest)
	if size <= 0 {
		*in = recordReader{broken: true}
		return 0
	}
	in.rest = in.rest[size:]
	return n
}

func (in *recordReader) readString() string {
	size := in.readUvarint()
	if size > uint64(len(in.rest)) {
		*in = recordReader{broken: true}
		return ""
	}
	text := string(in.rest[:size])
	in.rest = in.rest[size:]
	return text
}

// readValues decodes the values of one row, and skips the measures of later releases.
func (in *recordReader) readValues() measureValues {
	f := unknownValues
	for present := in.readUvarint(); present != 0; present &= present - 1 {
		n := in.readUvarint()
		if m := measure(bits.TrailingZeros64(present)); m < numMeasures {
			f[m] = float64(n) * m.storageUnit()
		}
	}
	return f
}
