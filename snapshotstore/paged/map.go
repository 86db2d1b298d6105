package paged

import (
	"cmp"
	"encoding/binary"
	"sync"
)

// The number of bytes that a Map keeps in memory, which is enough for 20,000 IDs.
const (
	mapHashMemory   = 2 << 20
	mapRecordMemory = 1 << 20
)

// Value is what a Map stores with an ID.
type Value [2]uint64

const mapRecordSize = len(ID{}) + 16

// Map maps IDs to Values, and numbers the IDs from 0 in the order in which they were added. It is safe for concurrent use. If it loses a page, it
// forgets IDs, but never returns a wrong Value.
type Map struct {
	mu      sync.Mutex
	hash    *Hash
	records *File
	length  uint32
}

// NewMap returns an empty Map whose files are in dir.
func NewMap(dir string) *Map {
	return &Map{hash: NewHash(dir, mapHashMemory), records: NewFile(dir, mapRecordMemory)}
}

// Add adds an ID unless the Map has it, and reports whether it did.
func (m *Map) Add(id ID, v Value) (isNew bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, has := m.findValue(id); has {
		return false
	}
	var record [mapRecordSize]byte
	copy(record[:], id[:])
	binary.LittleEndian.PutUint64(record[len(id):], v[0])
	binary.LittleEndian.PutUint64(record[len(id)+8:], v[1])
	m.records.WriteAt(record[:], int64(m.length)*int64(mapRecordSize))
	m.hash.Insert(NewPair(KeyOf(id), m.length))
	m.length++
	return true
}

// Get returns the Value of an ID.
func (m *Map) Get(id ID) (v Value, has bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.findValue(id)
}

// Has reports whether the Map has an ID.
func (m *Map) Has(id ID) bool {
	_, has := m.Get(id)
	return has
}

// ID returns the ID that was added with the given sequence number.
func (m *Map) ID(number uint32) ID {
	m.mu.Lock()
	defer m.mu.Unlock()
	id, _ := m.readRecord(number)
	return id
}

// Err returns an error that wraps ErrLost if the Map has forgotten IDs.
func (m *Map) Err() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return cmp.Or(m.hash.Err(), m.records.Err())
}

func (m *Map) findValue(id ID) (Value, bool) {
	for number := range m.hash.Positions(KeyOf(id)) {
		if found, v := m.readRecord(number); found == id && m.records.Err() == nil {
			return v, true
		}
	}
	return Value{}, false
}

func (m *Map) readRecord(number uint32) (ID, Value) {
	var record [mapRecordSize]byte
	m.records.ReadAt(record[:], int64(number)*int64(mapRecordSize))
	value := record[len(ID{}):]
	return ID(record[:]), Value{binary.LittleEndian.Uint64(value), binary.LittleEndian.Uint64(value[8:])}
}
