package pgserver

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/model/budget"
)

const (
	spoolName   = "spool"
	spoolScript = "spool.sh"
	// copyingFile says that a base backup is under way, which needs all WAL since its start.
	copyingFile = "copying"
	// archiveCommand runs in PGDATA.
	archiveCommand = "exec /bin/sh ../conf/" + spoolScript + " %p %f"
)

// spoolProgram durably copies a segment to spool/LINEAGE-NAME, without the agent. If the spool has a quarter of the disk, or
// more than is free, it is emptied: a gap in the archive is better than a server that stops. So it is if the services' reserve is
// all that is left, and a quarter as much WAL has piled up for long. That reserve, in bytes, is set before these lines.
// A small image may lack some of the programs. A power cut can then cost a segment, which is a gap.
const spoolProgram = `set -eu
PATH=$PATH:/usr/bin:/bin
case $2 in *.*) exit 0 ;; esac
read -r lineage < ` + lineageFile + `
from=$1 spool=../` + spoolName + `
to=$spool/$lineage-$2
has() { command -v "$1" >/dev/null; }
has du || du() { set -- $spool/*; echo $(($# * 16384)) $spool; }
set -- $(du -sk $spool 2>/dev/null) $(stat -f -c '%S %b %a' $spool)
finds() { [ -n "$(find "$@" 2>/dev/null)" ]; }
stuck() { finds $spool -type f -mmin +10 && ! finds ../conf/` + copyingFile + ` -mtime -1; }
if [ $(($1 * 1024 / $3)) -gt $(($4 / 4 < $5 ? $4 / 4 : $5)) ] || { [ $5 -lt $((reserve / $3)) ] && [ $1 -gt $((reserve / 4096)) ] && stuck; }; then
	echo "the spool of WAL is full, and is emptied: the archive will have a gap" >&2
	find $spool -type f -delete
fi
has cp && has mv && has sync || exec cat "$from" > "$to"
cp --sparse=always "$from" $spool/next 2>/dev/null || cp "$from" $spool/next
sync $spool/next
mv $spool/next "$to"
sync $spool
`

// Spool returns the directory of the WAL that is not known to be archived.
func (l Layout) Spool() string { return filepath.Join(string(l), spoolName) }

func (s Server) prepareSpool() error {
	if err := s.OwnDir(s.Spool()); err != nil {
		return err
	}
	var fs syscall.Statfs_t
	if err := syscall.Statfs(s.Spool(), &fs); err != nil {
		return fmt.Errorf("query the size of %s: %w", s.Spool(), err)
	}
	return s.WriteConf(spoolScript, fmt.Sprintf("reserve=%d\n%s", budget.Reserve(int64(fs.Blocks)*fs.Bsize), spoolProgram))
}

func (l Layout) spooled(lineage string, g segment) string {
	return filepath.Join(l.Spool(), lineage+"-"+g.String())
}

func (l Layout) hasSpooled(lineage string, g segment) bool {
	info, err := os.Lstat(l.spooled(lineage, g))
	return err == nil && info.Size() == segmentSize
}

// awaitsSpool reports whether the server has yet to copy a finished segment. A standby that lost its primary at the very end
// of one does so only at a later checkpoint. Ask before hasSpooled: the segment may be on its way.
func (l Layout) awaitsSpool(g segment) bool {
	_, marked := os.Lstat(l.archiveStatus(g, ".done"))
	_, present := os.Lstat(filepath.Join(l.Data(), walDir, g.String()))
	return errors.Is(marked, os.ErrNotExist) && present == nil
}

// archiveStatus returns the file by which the server marks a segment as ".ready" or ".done".
func (l Layout) archiveStatus(g segment, suffix string) string {
	return filepath.Join(l.Data(), walDir, "archive_status", g.String()+suffix)
}

// readSegment returns a finished segment.
func (l Layout) readSegment(lineage string, g segment) ([]byte, error) {
	if l.awaitsSpool(g) {
		if content, err := l.readWAL(g); !errors.Is(err, os.ErrNotExist) {
			return content, err
		}
	}
	return statedir.ReadFile(l.spooled(lineage, g), segmentSize)
}

// PruneSpool removes the segments of other lineages, and those up to the one that archived names for the data's lineage. It
// returns how many are left. No base backup may be under way.
func (l Layout) PruneSpool(archived func(lineage string) string) (left int, err error) {
	_ = os.Remove(l.Conf(copyingFile))  // mostly there is none
	files, err := os.ReadDir(l.Spool()) // before the lineage is read, which a restore may change
	if err != nil || len(files) == 0 {
		return 0, err
	}
	lineage, err := l.Lineage()
	if err != nil {
		return 0, err
	}
	last := archived(lineage)
	for _, f := range files {
		switch of, name, whole := strings.Cut(f.Name(), "-"); {
		case !whole:
		case of == lineage && name > last:
			left++
		default:
			err = errors.Join(err, os.RemoveAll(filepath.Join(l.Spool(), f.Name())))
		}
	}
	return left, err
}
