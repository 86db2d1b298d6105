package pgserver

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file finds the end of the WAL by reading it as a recovery would. pg_waldump does the same, but does not print the position, and some
// distributions package it separately.

// Offsets, sizes and flags of pg_control and the WAL format, for PostgreSQL 11 and newer on 64-bit machines.
const (
	controlFile                                                                              = "global/pg_control"
	controlStateOffset, controlCheckpointOffset, controlTimelineOffset, controlStateShutDown = 16, 32, 48, 1

	pageSize, pageHeaderSize, longPageHeaderSize = 8192, 24, 40
	flagContinuesRecord, flagOverwritesRecord    = 1, 8 // flags in a page header

	recordHeaderSize, recordChecksumOffset, recordAlignment = 24, 20, 8
	segmentSwitchRecordInfo                                 = 0x40 // info byte of a segment switch record, whose resource manager is 0
)

var (
	nativeEndian = binary.NativeEndian
	crc32cTable  = crc32.MakeTable(crc32.Castagnoli)
	errEndOfWAL  = errors.New("the WAL ends")
)

// Inspect implements engine.Member.
func (l Layout) Inspect(ctx context.Context) (c state.ServerCopy, err error) {
	role, err := l.Role()
	if err == nil && role == engine.NoData {
		err = errors.New("this node has no data of the PostgreSQL server")
	}
	if err == nil {
		c.Lineage, err = l.Lineage()
	}
	if err != nil {
		return c, err
	}
	control, err := l.readDataFile(controlFile, maxSmallFileBytes)
	if err != nil {
		return c, err
	}
	if len(control) < controlTimelineOffset+4 {
		return c, fmt.Errorf("%s in %s is damaged", controlFile, l.Data())
	}
	c.Standby, c.Clean = role == engine.Replica, nativeEndian.Uint32(control[controlStateOffset:]) == controlStateShutDown
	checkpoint := nativeEndian.Uint64(control[controlCheckpointOffset:])
	w := &walReader{layout: l, end: checkpoint, timeline: nativeEndian.Uint32(control[controlTimelineOffset:])}
	if c.Standby {
		brief, cancel := context.WithTimeout(ctx, vitalsTimeout)
		replay, _ := l.Replay(brief) // an error is harmless, because the replay position only avoids reading WAL that was already replayed
		c.LastCommit = l.lastReplayedCommitTime(brief)
		cancel()
		w.end = max(w.end, uint64(replay.Position))
	}
	if err := w.readToEnd(ctx); err != nil {
		return c, fmt.Errorf("read the WAL in %s: %w", l.Data(), err)
	}
	if c.Timeline, c.End = w.timeline, w.end; c.End == checkpoint {
		return c, fmt.Errorf("the WAL in %s lacks the checkpoint that the control file specifies", l.Data())
	}
	return c, nil
}

// walReader reads the records in pg_wal in order, and follows switches to later timelines.
type walReader struct {
	layout   Layout
	end      uint64 // position after the last complete record
	timeline uint32 // timeline of the last complete record
	previous uint64 // start of the last complete record; 0 before the first

	timelines      map[uint64]uint32 // the newest timeline that has each segment, by segment number
	file           io.Closer
	pages          *bufio.Reader
	currentSegment walSegment // the WAL segment that is open in the field file
	position       uint64     // the WAL position of the next byte to read
	page           [pageSize]byte
}

// readToEnd reads records until the valid WAL ends. It fails only if a file cannot be read.
func (w *walReader) readToEnd(ctx context.Context) error {
	entries, err := os.ReadDir(filepath.Join(w.layout.Data(), walDir))
	w.timelines = map[uint64]uint32{}
	for _, e := range entries {
		if g, ok := parseWALSegmentName(e.Name()); ok {
			w.timelines[g.number] = max(w.timelines[g.number], g.timeline)
		}
	}
	w.timeline = max(w.timeline, w.timelines[(w.end-1)/segmentSize])
	defer w.close()
	for w.position = w.end; err == nil; {
		if err = ctx.Err(); err == nil {
			err = w.readRecord()
		}
	}
	if errors.Is(err, errEndOfWAL) {
		return nil
	}
	return err
}

func (w *walReader) close() {
	if w.file != nil {
		_ = w.file.Close()
	}
	w.file = nil
}

// readRecord reads the next WAL record, and advances w.end if the record is complete and its checksum is correct.
func (w *walReader) readRecord() error {
	var header [recordHeaderSize]byte
	var begins uint64
	var sum uint32
	for have, length := uint64(0), uint64(recordHeaderSize); have < length; {
		flags, err := w.loadPage()
		switch continues := flags&flagContinuesRecord != 0; {
		case err != nil:
			return err
		case have > 0 && flags&flagOverwritesRecord != 0: // a crash cut the record off, and the server continued writing here
			return nil
		case w.position%pageSize == w.pageHeaderSize() && continues != (have > 0):
			return errEndOfWAL
		case have == 0:
			begins = w.position
		}
		rest := w.page[w.position%pageSize:]
		part := rest[:min(uint64(len(rest)), length-have)]
		if have < recordHeaderSize {
			copy(header[have:], part)
		} else {
			sum = crc32.Update(sum, crc32cTable, part)
		}
		if have, w.position = have+uint64(len(part)), w.position+uint64(len(part)); have == recordHeaderSize {
			length = uint64(nativeEndian.Uint32(header[:]))
		}
	}
	linked := w.previous == 0 || nativeEndian.Uint64(header[8:]) == w.previous
	if nativeEndian.Uint32(header[:]) < recordHeaderSize || !linked || crc32.Update(sum, crc32cTable, header[:recordChecksumOffset]) != nativeEndian.Uint32(header[recordChecksumOffset:]) {
		return errEndOfWAL
	}
	boundary := uint64(recordAlignment)
	if info, manager := header[16], header[17]; manager == 0 && info&0xF0 == segmentSwitchRecordInfo {
		boundary = segmentSize
	}
	w.position = (w.position + boundary - 1) / boundary * boundary
	w.end, w.previous, w.timeline = w.position, begins, w.currentSegment.timeline
	return nil
}

func (w *walReader) pageHeaderSize() uint64 {
	if w.position%segmentSize < pageSize {
		return longPageHeaderSize
	}
	return pageHeaderSize
}

// loadPage loads the WAL page at the reader's position, and skips its header. It returns the page's flags if the position is at its start.
func (w *walReader) loadPage() (flags uint16, err error) {
	address := w.position / pageSize * pageSize
	if w.file == nil || w.currentSegment.number != w.position/segmentSize {
		err = w.openSegmentAt(address)
	} else if w.position != address {
		return w.pageFlagsIfAtStart(), nil
	}
	if err == nil {
		_, err = io.ReadFull(w.pages, w.page[:])
	}
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return 0, errEndOfWAL
	case err != nil:
		return 0, err
	case nativeEndian.Uint64(w.page[8:]) != address: // the page is empty, or left over from before the file was recycled
		return 0, errEndOfWAL
	}
	w.position = max(w.position, address+w.pageHeaderSize())
	return w.pageFlagsIfAtStart(), nil
}

func (w *walReader) pageFlagsIfAtStart() uint16 {
	if w.position%pageSize != w.pageHeaderSize() {
		return 0
	}
	return nativeEndian.Uint16(w.page[2:])
}

func (w *walReader) openSegmentAt(address uint64) error {
	w.close()
	number := address / segmentSize
	if w.currentSegment = (walSegment{w.timelines[number], number}); w.currentSegment.timeline < w.timeline {
		return errEndOfWAL
	}
	f, err := w.layout.openDataFile(path.Join(walDir, w.currentSegment.String()), segmentSize)
	if err != nil {
		return err
	}
	w.file, w.pages = f, bufio.NewReaderSize(f, 16*pageSize)
	_, err = f.Seek(int64(address%segmentSize), io.SeekStart)
	return err
}
