package compose

import (
	"cmp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/internal/text/label"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Names of the model have fewer characters than those of Compose, so the volumes a-b and a_b, or ./a/b and ./a.b, ask for the same
// name. One of them gets it, and the others get it with a hash. Data are found by that name, so a deployed volume keeps its name
// whatever is added or removed beside it.

// claim is a volume that asks for a name.
type claim struct {
	label  string
	at     place
	mounts [][2]string // the service and the target of each
}

// nameVolumes fills volumeNames.
func (t *translator) nameVolumes() {
	t.volumeNames = map[string]string{}
	claims := t.claims()
	for _, name := range state.SortedKeys(claims) {
		rivals := slices.DeleteFunc(slices.Clone(claims[name]), func(c *claim) bool { return t.project.deployed.hasVolume(withHash(name, c.label)) })
		owner := t.ownerOfName(name, rivals)
		for _, c := range claims[name] {
			if t.volumeNames[c.label] = name; c.label != owner {
				t.volumeNames[c.label] = withHash(name, c.label)
			}
		}
	}
}

// claims returns the mounted volumes by the names that they ask for, sorted by their labels.
func (t *translator) claims() map[string][]*claim {
	claims := map[string][]*claim{}
	for _, s := range t.services {
		for _, m := range t.mountsOf(s) {
			name, written := t.volumeOf(m)
			if name == "" {
				continue
			}
			i, found := slices.BinarySearchFunc(claims[name], written, func(c *claim, want string) int { return strings.Compare(c.label, want) })
			if !found {
				claims[name] = slices.Insert(claims[name], i, &claim{label: written, at: m.at})
			}
			claims[name][i].mounts = append(claims[name][i].mounts, [2]string{s.name, m.Target})
		}
	}
	return claims
}

// volumeOf returns the name that the volume of a mount asks for, and its label; "" if the mount has no volume that can be shared.
func (t *translator) volumeOf(m mount) (name, written string) {
	if m.Type == types.VolumeTypeVolume && m.Source != "" {
		return modelName(namedVolume + m.Source), label.Volume(m.Source)
	}
	if m.Type != types.VolumeTypeBind || !t.inProject(m) {
		return "", ""
	}
	for _, dir := range t.writable { // the outermost comes first
		if _, inside := below(dir, m.Source); inside {
			return t.storeName(directoryVolume, dir), label.Mount(t.relative(dir))
		}
	}
	if t.isFile(m.Source) && t.isData(m.Source) {
		return t.storeName(fileVolume, m.Source), label.Mount(t.relative(m.Source))
	}
	return "", ""
}

// pathVolumeName returns the name of the volume for a file or a directory of the project.
func (t *translator) pathVolumeName(file string) string {
	return t.volumeNames[label.Mount(t.relative(file))]
}

// ownerOfName returns the label of the volume that gets a name without a hash.
func (t *translator) ownerOfName(name string, rivals []*claim) string {
	if len(rivals) == 0 {
		return ""
	}
	d := &t.project.deployed
	deployed := d.Labels[name]
	if slices.ContainsFunc(rivals, func(c *claim) bool { return c.label == deployed }) || t.declaresVolume(deployed) {
		return deployed
	}
	if len(rivals) == 1 || !d.hasVolume(name) && !t.project.MayBeDeployed {
		return rivals[0].label
	}
	mounted := slices.DeleteFunc(slices.Clone(rivals), func(c *claim) bool { return !d.mountsVolume(name, c.mounts) })
	if len(mounted) != 1 {
		t.fail(rivals[1].at, "Rename one of the two. Or deploy the project once with only the volume that has the data, on nodes of this release, and add the other volume afterwards.",
			"%s and %s would both be called %q, and it is not known whose data the cluster has under that name", rivals[0].label, rivals[1].label, name)
		return rivals[0].label
	}
	return mounted[0].label
}

// declaresVolume also finds a volume that only the services of another profile mount.
func (t *translator) declaresVolume(written string) bool {
	return slices.ContainsFunc(t.project.spec.VolumeNames(), func(key string) bool { return label.Volume(key) == written })
}

func (d *deployment) hasVolume(name string) bool {
	return d.Labels[name] != "" || strings.Contains(d.Model, "\nservice \""+name+"\" {\n")
}

// mountsVolume reports whether the deployed model has a volume at one of these places. An earlier release has stored no labels.
func (d *deployment) mountsVolume(name string, mounts [][2]string) bool {
	return slices.ContainsFunc(mounts, func(m [2]string) bool {
		return slices.ContainsFunc(d.bindsOf(m[0]), func(b state.Bind) bool { return b.Shared == name && b.At == m[1] })
	})
}

// bindsOf returns the volumes and files that a service mounts in the deployed model.
func (d *deployment) bindsOf(service string) []state.Bind {
	if d.parsed == nil {
		parsed, _ := config.ParseKnown(state.Source{Files: map[string][]byte{ModelFile: []byte(d.Model)}}) // an invalid model mounts nothing
		d.parsed = cmp.Or(parsed, &config.Model{})
	}
	if s := d.parsed.Service(service); s != nil {
		return s.Binds()
	}
	return nil
}
