package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/pack"
	"github.com/isonomia-mesh/isonomia/node/client/source"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
	"github.com/isonomia-mesh/isonomia/snapshotstore/upload"
)

// uploadImage sends a container image to the node as a package. The package holds the image that the tag refers to now, even if the tag moves later.
func (s *modelUpload) uploadImage(ctx context.Context, svc *config.Service, pkg config.Package) error {
	members, err := s.clusterMembers(ctx)
	if err != nil {
		return err
	}
	system, err := source.ImageSystem(s.model.Config, svc, pkg, members)
	if err != nil {
		return err
	}
	done, err := (&imageUpload{modelUpload: s, svc: svc, pkg: pkg, platform: system}).ensureUploaded(ctx)
	if err != nil {
		return err
	}
	source.ForSystem(svc, pkg, system, done.Tree, s.trees)
	s.recordImage(svc, pkg, done)
	return nil
}

// recordImage reports an image's configuration to Model.Inspect, or warns about it, and records the image's version for the deploy request.
func (s *modelUpload) recordImage(svc *config.Service, pkg config.Package, k pack.Known) {
	if s.model.Inspect != nil {
		s.model.Inspect(svc.Name, k.Said)
	} else {
		s.notes = append(s.notes, source.ImageNotes(svc, k.Said)...)
	}
	version := s.described[k.Tree]
	version.Name = s.publicImageName(pkg)
	if registry := pack.RegistryOf(pkg.Location); pkg.Registry && slices.Contains(s.insecure, registry) {
		version.InsecureRegistry = true
		pack.RememberInsecure(s.cache, registry)
	}
	version.Digest = cmp.Or(k.Said.Digest, version.Digest)
	version.Version = cmp.Or(version.Version, image.DeclaredVersion(image.ParseName(version.Name), k.Said.Env, nil))
	for key, id := range s.trees {
		if service, _ := config.SplitPackageKey(key); service == svc.Name && id == k.Tree {
			s.versions[key] = version
		}
	}
}

// publicImageName returns an image's registry name without secret values, or "" if the image is not from a registry.
func (s *modelUpload) publicImageName(pkg config.Package) string {
	if !pkg.Registry {
		return ""
	}
	return s.model.Config.Redact(pkg.Location)
}

func (s *modelUpload) clusterMembers(ctx context.Context) ([]api.Member, error) {
	for patience := s.newBackoff(lostReplyTimeout); len(s.members) == 0; { // retry, because a node that has just started knows no members yet
		m, err := s.API.Members(ctx)
		if err != nil {
			return nil, err
		}
		if s.members = m.Members; len(s.members) == 0 && !patience.wait(ctx) {
			break
		}
	}
	return s.members, nil
}

// imageUpload is the part of a modelUpload that handles one image of one service.
type imageUpload struct {
	*modelUpload
	svc      *config.Service
	pkg      config.Package
	platform string
	has      api.ImageReply
}

func (s *imageUpload) findImageRequest() api.ImageRequest {
	return api.ImageRequest{System: s.system, Service: s.svc.Name, Platform: s.platform}
}

func (s *imageUpload) ensureUploaded(ctx context.Context) (k pack.Known, err error) {
	req, get := s.findImageRequest(), s.uploadFromFile
	if s.pkg.Registry {
		req.Reference, get = s.pkg.Location, s.uploadFromRegistry
	}
	if s.has, err = s.findImage(ctx, req); err != nil {
		return k, err
	}
	if s.rebuild || s.svc.IsContainer() {
		s.has.Flat = ""
	}
	key := fmt.Sprintln(s.pkg.Location, s.platform, s.has.Flat, s.cacheKeySuffix())
	if k, ok := s.images[key]; ok && s.isPackageUsable(k) {
		return k, nil
	}
	s.images[key], err = get(ctx)
	return s.images[key], err
}

// imageQuestion is what the answer to an api.ImageRequest without layers depends on.
type imageQuestion struct{ reference, platform, tree string }

// findImage asks only once for all services that run the same package, because the node reads all directories of an image for each answer.
func (s *modelUpload) findImage(ctx context.Context, req api.ImageRequest) (api.ImageReply, error) {
	q := imageQuestion{req.Reference, req.Platform, cmp.Or(req.Tree, s.model.deployedPackages[config.PackageKey(req.Service, req.Platform)])}
	if reply, isKnown := s.found[q]; isKnown {
		return reply, nil
	}
	reply, err := s.API.FindImage(ctx, req)
	if err == nil && q.tree != "" {
		s.found[q] = reply
	}
	return reply, err
}

// isPackageUsable reports whether the service can run from the package k. A container needs file owners, which only a package with layers preserves.
func (s *imageUpload) isPackageUsable(k pack.Known) bool {
	return len(k.Said.Layers) > 0 || !s.svc.IsContainer()
}

func (s *imageUpload) uploadFromFile(ctx context.Context) (pack.Known, error) {
	dir := s.model.Dir
	if filepath.IsAbs(s.pkg.Location) { // only the calling program can set an absolute path, for an image that it built
		dir = ""
	}
	if err := source.CheckPackage(dir, s.svc, s.pkg); err != nil {
		return pack.Known{}, err
	}
	path := filepath.Join(dir, filepath.FromSlash(s.pkg.Location))
	o, err := pack.OpenImage(path, s.platform)
	if err != nil {
		return pack.Known{}, imageError(s.svc, s.pkg, err)
	}
	return s.sendImage(ctx, o, func() string { return pack.FileDigest(path) })
}

// deployedImage returns the package that the cluster already has under the image's name, if the service can use it.
func (s *imageUpload) deployedImage() (pack.Known, bool) {
	if s.has.Deployed == nil {
		return pack.Known{}, false
	}
	c, err := image.Parse(s.has.Deployed.Config)
	k := pack.Known{Tree: s.has.Deployed.Tree, Said: c}
	return k, err == nil && s.isPackageUsable(k)
}

// cacheKeySuffix returns the service's name if it may keep its own image instead of sharing one with services that have the same tag, or else "".
func (s *imageUpload) cacheKeySuffix() string {
	if s.model.KeepImages[s.svc.Name] > 0 || s.model.PulledImages[s.svc.Name] != "" {
		return s.svc.Name
	}
	return ""
}

// shouldKeepDeployedImage reports whether Model.KeepImages says to keep the deployed image, without resolving its tag again.
func (s *imageUpload) shouldKeepDeployedImage(old pack.Known) bool {
	keep := s.model.KeepImages[s.svc.Name]
	age := time.Since(pack.LookedUp(s.cache, s.pkg.Location, old.Said.Digest)) // the maximum Duration if the tag was never looked up
	return keep > 0 && age <= keep && !s.rebuild
}

func (s *imageUpload) uploadFromRegistry(ctx context.Context) (k pack.Known, err error) {
	at, registry := s.pkg.Location, pack.RegistryOf(s.pkg.Location)
	pinned := strings.Contains(at, "@")
	old, hasOld := s.deployedImage()
	canDoWithout := hasOld && !s.model.AlwaysPull
	mayStay := hasOld && s.has.Deployed.System == s.system && (len(old.Said.Layers) > 0 || old.Tree == s.has.Flat)
	pulled := s.model.PulledImages[s.svc.Name]
	switch {
	case pulled != "" && !pinned && pulled != old.Said.Digest:
		at, pinned = at+"@"+pulled, true
	case mayStay && (pinned || pulled != "" || s.shouldKeepDeployedImage(old)):
		return old, nil
	case s.model.NeverPull:
		return pack.Known{}, imageError(s.svc, s.pkg, errors.New("the deployed system does not have this image, and --pull never forbids pulling it from the registry"))
	}
	lookup := fmt.Sprintln(at, s.platform, s.has.Flat, "") // the image cache key shared by the services that do not keep their deployed image
	if k, ok := s.images[lookup]; ok && s.isPackageUsable(k) {
		return k, nil
	}
	defer func() {
		if err == nil {
			s.images[lookup] = k
		}
	}()
	have := ""
	if mayStay && !s.rebuild && s.has.Flat == "" {
		have = old.Said.Digest
	}
	var p *pack.Pulled
	wasInsecure := s.wasDeployedInsecure(ctx, registry) || pulled != "" && pack.IsRememberedInsecure(s.cache, registry)
	err = s.outages[registry]
	if err == nil || !hasOld {
		p, err = pack.PullWith(ctx, at, pack.PullOptions{System: s.platform, Cache: s.cache, Insecure: s.insecure, WasInsecure: wasInsecure, Hurry: canDoWithout,
			Tags: s.cache, Have: have,
			Secret: func(name string) []byte {
				secret, _ := s.API.RevealSecret(ctx, api.SecretRequest{System: s.system, Name: name}) // if the secret is missing, Pull's error says how to set it
				return secret.Value
			}})
	}
	switch {
	case errors.Is(err, pack.ErrUnchanged):
		s.showNote(fmt.Sprintf("%s is %s now.", at, have))
		return old, nil
	case canDoWithout && errors.Is(err, pack.ErrUnavailable) && ctx.Err() == nil:
		s.outages[registry] = err
		s.showNote(fmt.Sprintf("warning: %s could not be checked in its registry: %v", at, err)) // print the warning now too, because a deployment without changes shows no plan
		s.notes = append(s.notes, fmt.Sprintf("%s may be out of date: its registry is down, so this is the image that the system %s last had under that name",
			at, s.has.Deployed.System))
		return old, nil
	case err != nil:
		return pack.Known{}, imageError(s.svc, s.pkg, err)
	case !pinned:
		s.showNote(fmt.Sprintf("%s is %s now.", at, p.Digest))
	}
	if k, err = s.sendImage(ctx, p.Original(), func() string { return p.Digest }); err == nil && wasInsecure && !p.HasTLS {
		version := s.described[k.Tree]
		version.InsecureRegistry = true
		s.described[k.Tree] = version
	}
	return k, err
}

// wasDeployedInsecure reports whether the system runs an image for whose registry plain HTTP was allowed.
func (s *modelUpload) wasDeployedInsecure(ctx context.Context, registry string) bool {
	if s.running == nil {
		rows, _ := s.API.Images(ctx, s.system) // without an answer, the pull's error names the flag
		s.running = append([]api.ServiceImage{}, rows...)
	}
	return slices.ContainsFunc(s.running, func(row api.ServiceImage) bool { return row.InsecureRegistry && pack.RegistryOf(row.Name) == registry })
}

// sendImage uploads an image and closes it. An unchanged image that is deployed without layers stays that way, to avoid restarting the service.
func (s *imageUpload) sendImage(ctx context.Context, o *pack.Original, digest func() string) (k pack.Known, err error) {
	defer func() { o.Close(err == nil) }()
	c, err := o.Config()
	if err != nil {
		return k, imageError(s.svc, s.pkg, err)
	}
	defer func() {
		if err == nil {
			s.notes = append(s.notes, unusedSettingWarnings(s.svc, c, k.Said)...)
			s.described[k.Tree] = o.Describe(s.publicImageName(s.pkg))
		}
	}()
	if len(c.Layers) == 0 {
		return s.uploadFlattenedImage(ctx, o, digest(), "")
	}
	if s.has.Flat != "" {
		if k, err = s.uploadFlattenedImage(ctx, o, digest(), s.has.Flat); err != nil || k.Tree == s.has.Flat {
			return k, err
		}
	}
	id, err := s.uploadLayeredImage(ctx, o, c)
	return pack.Known{Tree: id, Said: c}, err
}

// unusedSettingWarnings warns about an image's HEALTHCHECK and STOPSIGNAL, if they have no effect in the uploaded package.
func unusedSettingWarnings(svc *config.Service, original, packed image.Config) (notes []string) {
	launch := svc.Run.Launch
	if original.HealthCommand() != nil && packed.Health == nil && svc.Health == nil && !launch.Supervision.NoImageHealth {
		notes = append(notes, fmt.Sprintf("the HEALTHCHECK of %s is not used while its image is stored without layers: give the service a health check, "+
			"or deploy with --rebuild once all nodes are upgraded", svc.Name))
	}
	if original.RawStopSignal != "" && launch.StopSignal == "" && packed.StopSignal == "" && types.SignalNumber(packed.RawStopSignal) == 0 {
		notes = append(notes, fmt.Sprintf("%s is stopped by SIGTERM, not by its image's STOPSIGNAL %.20q: the setting stop_signal sets another signal", svc.Name, original.RawStopSignal))
	}
	return notes
}

// uploadFlattenedImage uploads an image with its layers merged into one tree. If only is set, it uploads the image only if the resulting package has that ID.
func (s *imageUpload) uploadFlattenedImage(ctx context.Context, o *pack.Original, digest, only string) (k pack.Known, err error) {
	if known, ok := pack.Recall(ctx, s.cache, digest, s.platform, s.remote); ok {
		return known, nil
	}
	stage, err := upload.NewStage()
	if err != nil {
		return k, err
	}
	defer stage.Close()
	err = s.withDownloadProgress(ctx, func(progress func(came, total int64)) (err error) {
		k.Said, err = o.Flatten(stage, progress)
		return err
	})
	if err != nil {
		return k, err
	}
	scan := upload.Scan(stage, nil)
	if only != "" {
		// Ignore errors: an image that cannot be flattened also differs from the deployed package.
		if id, _ := scan(ctx, func(plain []byte) (tree.ID, error) { return tree.PlainName(plain), nil }); id.String() != only {
			return k, ctx.Err()
		}
	}
	s.remote.Asked()
	if k.Tree, err = s.uploadMissingObjects(ctx, s.svc, scan); err != nil {
		return k, err
	}
	k.Objects = s.remote.Asked()
	pack.Remember(s.cache, digest, s.platform, k)
	return k, nil
}

func imageError(svc *config.Service, pkg config.Package, err error) error {
	return source.Invalid(config.Line(pkg.Range), "image %s of service %q: %v", pkg.Location, svc.Name, err)
}
