package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate/image/listing"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
	"github.com/isonomia-mesh/isonomia/node/client/ignore"
	"github.com/isonomia-mesh/isonomia/node/client/pack"
	"github.com/isonomia-mesh/isonomia/node/client/poll"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

// This file makes the packages of a Compose project's mounted files and directories. mount_edits.go compares them with what the cluster has.

// maxPackagedBytes is the size above which a writable directory is data from the start. It is imported, so that the cluster does not keep its
// first contents for ever.
const maxPackagedBytes = 512 << 20

// mountUpload is a mounted file or directory on its way to the cluster.
type mountUpload struct {
	*compose.ProjectFiles
	source listing.Source
	id     string           // the package to deploy, unless next is set
	next   *listing.Listing // the listing of a new package

	edits    []listing.Edit // those that next brings into an existing volume
	disputed []string       // the edited paths that need a decision, as the user would write them
	both     []string       // those of them that containers have changed too
}

// uploadMounts adds the packages of the project's mounts to the request. It changes nothing in a volume: the deployment does that.
func (p *preparation) uploadMounts(ctx context.Context) error {
	if p.model.Compose == nil || len(p.model.Compose.Mounts()) == 0 {
		return p.sendMounts(ctx, nil, nil)
	}
	given, err := p.parseImportSources(p.model.Config, label.Set{Services: p.change.Request.Labels})
	if err != nil {
		return err
	}
	if err := p.sendMounts(ctx, p.model.Compose.Mounts(), given); err != nil {
		return err
	}
	p.change.Request.Files[compose.ModelFile] = p.model.Compose.Source.Files[compose.ModelFile]
	return nil
}

// sendMounts is uploadMounts for some mounts. given has the sources that --import names, by volume.
func (p *preparation) sendMounts(ctx context.Context, mounts []*compose.ProjectFiles, given map[string]string) error {
	if p.change.Edits, p.packaged = (EditedFiles{}), map[string]bool{}; len(mounts) == 0 {
		return nil
	}
	has, err := p.API.Volumes(ctx, p.change.Request.System)
	if err != nil {
		return err
	}
	var all []*mountUpload
	for _, files := range mounts {
		m := &mountUpload{ProjectFiles: files}
		if err := p.examineMount(ctx, m, timelines.Standing(has.Standings[m.Service]), given[m.Service] != "" || p.withoutLocalFiles[m.Service]); err != nil {
			return m.wrapError(err)
		}
		if all = append(all, m); len(m.Withheld) > 0 && !p.withoutLocalFiles[m.Service] {
			p.change.Notes = append(p.change.Notes, words.OneLine(fmt.Sprintf("the copy gets %s without what git does not track: %s. To send one of them, write !NAME into %s there",
				m.Shown, suggest.Listing(state.SortedKeys(m.Withheld)), ignore.File)))
		}
	}
	if err := p.decideOnEdits(all); err != nil {
		return err
	}
	for _, m := range all {
		if err := p.sendMount(ctx, m); err != nil {
			return m.wrapError(err)
		}
	}
	return nil
}

func (m *mountUpload) wrapError(err error) error {
	e := *asAPIError(err)
	if e.Message = fmt.Sprintf("copy %s: %s", m.Shown, e.Message); e.Hint == "" && os.IsPermission(err) {
		e.Hint = "Deploy as a user who may read it, or name it in .isonomiaignore in the mounted directory."
	}
	return cmp.Or(contextError(err), error(&e))
}

func contextError(err error) error {
	if errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// examineMount decides which package a mount gets. isGiven says that --import names other data for it.
func (p *preparation) examineMount(ctx context.Context, m *mountUpload, standing timelines.Standing, isGiven bool) (err error) {
	if p.last != nil {
		m.id = p.last.Packages[m.PackageKey()]
	}
	if m.IsMissing && (m.id != "" || standing != timelines.VolumeNew || m.IsFile) {
		return nil
	}
	if m.IsMissing {
		m.next = &listing.Listing{}
		return nil
	}
	var has api.Mount
	if !m.IsVolume || standing != timelines.VolumeNew {
		if has, err = p.API.Mount(ctx, api.MountRequest{System: p.change.Request.System, Service: m.Service, Package: m.id}); err != nil {
			return err
		}
	}
	if standing == timelines.VolumeTried && !has.Changed {
		if has.Changed, err = p.hasVolumeChanged(ctx, m); err != nil {
			return err
		}
	}
	if m.source, err = m.Source(); err != nil {
		return err
	}
	hasData := p.model.Compose.Data[m.Service].Dir != ""
	isImported := isGiven || hasData && (p.FromDocker && standing != timelines.VolumeDeployed || standing == timelines.VolumeTried && has.Changed)
	if m.IsVolume && standing != timelines.VolumeNew && !isImported {
		p.packaged[m.Service] = true
		return p.findEdits(ctx, m, has)
	}
	local, unreadable, err := p.scanMount(ctx, m.source)
	switch {
	case err != nil:
		return err
	case len(unreadable) > 0 && !isGiven:
		return &fs.PathError{Op: "read", Path: filepath.Join(m.Path, unreadable[0]), Err: fs.ErrPermission}
	case !m.IsVolume && bytes.Equal(has.Digest, local.Digest[:]):
		return nil
	}
	fits := !m.IsVolume || m.IsFile || local.Bytes() <= maxPackagedBytes
	for i := range local.Entries {
		local.Entries[i].HasContent = fits && !isGiven
	}
	if p.packaged[m.Service] = fits && !isImported; !p.packaged[m.Service] {
		local.Decision = listing.Forget // the import has them all
	}
	local.IsUnowned, m.next = m.IsVolume && m.isUnowned(local), local
	return p.findEditsOfPrivateCopies(ctx, m)
}

// isUnowned reports whether a new volume's files go to its first writer, which could not use them with the ids that they have here.
func (m *mountUpload) isUnowned(l *listing.Listing) bool {
	if m.IsFile && m.ForUser { // a key that only its owner may read, for example
		return true
	}
	isOthers := func(e listing.Entry) bool { return !e.IsOwn }
	isBeyond := func(e listing.Entry) bool { return max(e.UID, e.GID) >= volumes.IDs }
	return !listing.HasOwners || !slices.ContainsFunc(l.Entries, isOthers) && (m.ForUser || m.IsFile || slices.ContainsFunc(l.Entries, isBeyond))
}

// scanMount lists local files. The last listing is in the cache, so that unchanged files are not read again.
func (p *preparation) scanMount(ctx context.Context, source listing.Source) (*listing.Listing, []string, error) {
	defer poll.Report(ctx, p.showNote, func(context.Context) string { return "reading " + source.Path })()
	cache := listing.Record(filepath.Join(cmp.Or(p.CacheDir, pack.CacheDir(p.Getenv)), "mounts", fmt.Sprintf("%.16x", sha256.Sum256([]byte(source.Path)))))
	known, err := cache.Read()
	if err != nil {
		known = &listing.Listing{}
	}
	local, unreadable, err := source.Scan(ctx, known)
	if err == nil && local.Stamps() != known.Stamps() && os.MkdirAll(string(cache), 0o700) == nil {
		_ = cache.Write(local) // without a cache, the next scan is only slower
	}
	return local, unreadable, err
}

// sendMount uploads a mount's new package, if it has one, and names its package in the request.
func (p *preparation) sendMount(ctx context.Context, m *mountUpload) (err error) {
	if m.next != nil {
		m.next.Summarise()
		c, end := p.uploadingClient()
		s := &modelUpload{Client: c, remote: pack.RemoteStore(p.API)}
		m.id, err = s.uploadMissingObjects(ctx, &config.Service{Name: m.Shown}, func(ctx context.Context, emit tree.Emit) (tree.ID, error) {
			return m.source.Pack(ctx, m.next, emit)
		})
		if end(); err != nil {
			return err
		}
		p.announceEdits(m)
	}
	if m.id != "" {
		p.change.Request.Packages[m.PackageKey()] = m.id
	}
	return nil
}
