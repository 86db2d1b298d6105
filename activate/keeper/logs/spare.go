package logs

import (
	"bytes"
	"cmp"
	"errors"
	"os"
	"slices"
)

// sparedRecord is a record with the mark before it.
type sparedRecord struct {
	end  Position
	text []byte
}

// Spare comes before a rotation deletes the oldest file of the log at path. It copies that file's records of all streams but the flooding
// one to a further file, so that a flood on stdout does not push out stderr, nor the reverse. That file keeps the newest records of each
// stream, and has at most size bytes. step is called for each record that is read.
func Spare(path string, flooding byte, size int64, step func()) error {
	all, err := openFiles(path, nil)
	defer all.close()
	if _, missing := os.Stat(Rotated(path, rotatedFiles-1)); err != nil || missing != nil || len(all.whole()) == 0 {
		return err
	}
	c := NewCursor(path, 0)
	c.files = all[:len(all)-len(all.whole())+1]
	c.goTo(0, 0)
	var spared [256][]sparedRecord
	var used [256]int64
	isChanged := false
	for record, err := c.nextOnDisk(); err == nil; record, err = c.nextOnDisk() {
		step()
		stream, isNew := StreamOf(record), !c.files[c.index].isSpared
		if isNew && stream == flooding {
			continue
		}
		text := append(AppendMark(nil, c.at-Position(len(record))), record...)
		spared[stream], used[stream] = append(spared[stream], sparedRecord{c.at, text}), used[stream]+int64(len(text))
		for isChanged = isChanged || isNew; used[stream] > shareOf(stream, size); isChanged = true {
			used[stream] -= int64(len(spared[stream][0].text))
			spared[stream] = spared[stream][1:]
		}
	}
	if !isChanged {
		return nil
	}
	var text bytes.Buffer
	for _, r := range slices.SortedFunc(slices.Values(slices.Concat(spared[:]...)), func(a, b sparedRecord) int { return cmp.Compare(a.end, b.end) }) {
		text.Write(r.text)
	}
	if err := os.WriteFile(path+".new", text.Bytes(), 0o640); err != nil {
		return errors.Join(err, os.Remove(path+".new"))
	}
	return os.Rename(path+".new", Rotated(path, rotatedFiles))
}

// shareOf returns how much of the spared file a stream may fill.
func shareOf(stream byte, size int64) int64 {
	if stream == 'o' || stream == 'e' {
		return size * 15 / 32
	}
	return size / 16
}
