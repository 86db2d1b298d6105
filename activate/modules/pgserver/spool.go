package pgserver

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/budget"
)

const (
	spoolName   = "spool"
	spoolScript = "spool.sh"
	// baseBackupMarkerFile exists while a base backup runs, which needs all WAL since its start.
	baseBackupMarkerFile = "copying"
	// archiveCommand is PostgreSQL's archive_command. It runs in PGDATA.
	archiveCommand = "exec /bin/sh ../conf/" + spoolScript + " %p %f"
)

// walArchiveScriptBody durably copies a WAL segment to spool/LINEAGE-NAME, without the agent. It empties the spool if that exceeds a quarter of the disk
// or the free space, because a gap in the archive is better than a server that stops. It also does so if only the services' disk reserve is left, and
// WAL worth a quarter of that reserve has been waiting for long. The variable reserve, in bytes, is set before these lines. A small image may lack
// some of the programs; a power cut can then lose a segment, which leaves a gap.
const walArchiveScriptBody = `set -eu
PATH=$PATH:/usr/bin:/bin
case $2 in *.*) exit 0 ;; esac
read -r lineage < ` + lineageFile + `
from=$1 spool=../` + spoolName + `
to=$spool/$lineage-$2
has() { command -v "$1" >/dev/null; }
has du || du() { set -- $spool/*; echo $(($# * 16384)) $spool; }
set -- $(du -sk $spool 2>/dev/null) $(stat -f -c '%S %b %a' $spool)
finds() { [ -n "$(find "$@" 2>/dev/null)" ]; }
stuck() { finds $spool -type f -mmin +10 && ! finds ../conf/` + baseBackupMarkerFile + ` -mtime -1; }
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

// Spool returns the directory that holds finished WAL segments until they are known to be archived.
func (l Layout) Spool() string { return filepath.Join(string(l), spoolName) }

func (s Server) prepareWALSpool() error {
	if err := s.OwnDir(s.Spool()); err != nil {
		return err
	}
	var fs syscall.Statfs_t
	if err := syscall.Statfs(s.Spool(), &fs); err != nil {
		return fmt.Errorf("query the size of %s: %w", s.Spool(), err)
	}
	return s.WriteConf(spoolScript, fmt.Sprintf("reserve=%d\n%s", budget.Reserve(int64(fs.Blocks)*fs.Bsize), walArchiveScriptBody))
}

func (l Layout) spooledSegmentPath(lineage string, g walSegment) string {
	return filepath.Join(l.Spool(), lineage+"-"+g.String())
}

func (l Layout) isSegmentSpooled(lineage string, g walSegment) bool {
	info, err := os.Lstat(l.spooledSegmentPath(lineage, g))
	return err == nil && info.Size() == segmentSize
}

// isSegmentAwaitingArchiver reports whether the server has yet to copy a finished segment to the spool. A standby that lost its primary exactly at a segment's
// end copies it only at a later checkpoint. Call this before isSegmentSpooled, because the copy may happen in between.
func (l Layout) isSegmentAwaitingArchiver(g walSegment) bool {
	_, marked := os.Lstat(l.archiveStatusFile(g, ".done"))
	_, present := os.Lstat(filepath.Join(l.Data(), walDir, g.String()))
	return errors.Is(marked, os.ErrNotExist) && present == nil
}

// archiveStatusFile returns the path of the file with which the server marks a WAL segment as ".ready" or ".done".
func (l Layout) archiveStatusFile(g walSegment, suffix string) string {
	return filepath.Join(l.Data(), walDir, "archive_status", g.String()+suffix)
}

// readSegment returns the content of a finished WAL segment, from pg_wal or from the spool directory.
func (l Layout) readSegment(lineage string, g walSegment) ([]byte, error) {
	if l.isSegmentAwaitingArchiver(g) {
		if content, err := l.readWAL(g); !errors.Is(err, os.ErrNotExist) {
			return content, err
		}
	}
	return statedir.ReadFile(l.spooledSegmentPath(lineage, g), segmentSize)
}

// PruneSpool deletes the spooled WAL segments of other lineages (data histories), and those up to the segment that the callback archived returns for
// the current lineage. It returns how many are left. No base backup may be running.
func (l Layout) PruneSpool(archived func(lineage string) string) (left int, err error) {
	_ = os.Remove(l.Conf(baseBackupMarkerFile)) // the error is ignored, because the marker file usually does not exist
	files, err := os.ReadDir(l.Spool())         // list the files before reading the lineage ID, which a restore may change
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
