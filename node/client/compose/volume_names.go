package compose

import (
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// Model names allow fewer characters than Compose names, so the volumes a-b and a_b, or ./a/b and ./a.b, map to the same name. One volume gets that
// name, and the others get it with a hash appended. Data is looked up by name, so a deployed volume must keep its name when other volumes are added
// or removed.

// volumeNameClaim is a Compose volume that wants a certain name in the model. Several volumes may want the same name.
type volumeNameClaim struct {
	label  string
	at     keyPath
	mounts [][2]string // the service name and target path of each mount
}

// nameVolumes gives each volume a unique model name, and stores the result in t.volumeNames.
func (t *translator) nameVolumes() {
	t.volumeNames = map[string]string{}
	claims := t.volumeNameClaims()
	for _, name := range state.SortedKeys(claims) {
		rivals := slices.DeleteFunc(slices.Clone(claims[name]), func(c *volumeNameClaim) bool {
			return t.project.deployed.hasVolume(label.WithHashSuffix(name, c.label))
		})
		owner := t.volumeGettingUnsuffixedName(name, rivals)
		for _, c := range claims[name] {
			if t.volumeNames[c.label] = name; c.label != owner {
				t.volumeNames[c.label] = label.WithHashSuffix(name, c.label)
			}
		}
	}
}

// volumeNameClaims groups the mounted volumes by their preferred model name. Each group is sorted by label.
func (t *translator) volumeNameClaims() map[string][]*volumeNameClaim {
	claims := map[string][]*volumeNameClaim{}
	for _, s := range t.services {
		for _, m := range t.mountsOf(s) {
			name, written := t.preferredVolumeName(m)
			if name == "" {
				continue
			}
			i, found := slices.BinarySearchFunc(claims[name], written, func(c *volumeNameClaim, want string) int { return strings.Compare(c.label, want) })
			if !found {
				claims[name] = slices.Insert(claims[name], i, &volumeNameClaim{label: written, at: m.at})
			}
			claims[name][i].mounts = append(claims[name][i].mounts, [2]string{s.name, m.Target})
		}
	}
	return claims
}

// preferredVolumeName returns the preferred model name and the label of a mount's volume, or "" if the mount has no shareable volume.
func (t *translator) preferredVolumeName(m mount) (name, written string) {
	if m.Type == types.VolumeTypeVolume && m.Source != "" {
		return toValidModelName(namedVolumePrefix + m.Source), label.Volume(m.Source)
	}
	if m.Type != types.VolumeTypeBind || !t.isProjectMount(m) {
		return "", ""
	}
	holder, _, ok := t.volumePathOf(m)
	switch {
	case !ok:
		return "", ""
	case t.isFile(holder):
		return t.storageServiceName(fileVolumePrefix, holder), label.Mount(t.displayPath(holder))
	}
	return t.storageServiceName(directoryVolumePrefix, holder), label.Mount(t.displayPath(holder))
}

func (t *translator) volumeNameForPath(file string) string {
	return t.volumeNames[label.Mount(t.displayPath(file))]
}

// volumeGettingUnsuffixedName chooses which of several volumes that map to the same model name gets it without a hash suffix, and returns its label.
func (t *translator) volumeGettingUnsuffixedName(name string, rivals []*volumeNameClaim) string {
	if len(rivals) == 0 {
		return ""
	}
	d := &t.project.deployed
	deployed := d.Labels[name]
	if slices.ContainsFunc(rivals, func(c *volumeNameClaim) bool { return c.label == deployed }) || t.declaresVolume(deployed) {
		return deployed
	}
	if len(rivals) == 1 || !d.hasVolume(name) {
		return rivals[0].label
	}
	mounted := slices.DeleteFunc(slices.Clone(rivals), func(c *volumeNameClaim) bool { return !d.mountsVolume(name, c.mounts) })
	if len(mounted) != 1 {
		t.addError(rivals[1].at, "Rename one of the two. Or deploy the project once with only the volume that has the data, and add the other volume afterwards.",
			"%s and %s would both be called %q, and it is not known whose data the cluster has under that name", rivals[0].label, rivals[1].label, name)
		return rivals[0].label
	}
	return mounted[0].label
}

func (t *translator) declaresVolume(written string) bool {
	return slices.ContainsFunc(t.project.spec.VolumeNames(), func(key string) bool { return label.Volume(key) == written })
}

// mountsVolume reports whether the deployed model has the volume at one of these mounts. This identifies volumes of releases that stored no labels.
func (d *lastDeployment) mountsVolume(name string, mounts [][2]string) bool {
	return slices.ContainsFunc(mounts, func(m [2]string) bool {
		return slices.ContainsFunc(d.mountsOfDeployedService(m[0]), func(b state.Bind) bool { return b.Shared == name && b.At == m[1] })
	})
}
