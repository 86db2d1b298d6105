package rights

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
)

// Kind is a kind of permission. It is also the name of the flag that grants it, after "allow-".
type Kind string

// The kinds of permissions.
const (
	KindPath        Kind = "path"
	KindOwners      Kind = "owners"
	KindDevice      Kind = "device"
	KindHostNetwork Kind = "host-network"
	KindPrivileged  Kind = "privileged"
	KindUpstream    Kind = "upstream"
	KindCapability  Kind = "capability"
	KindRoot        Kind = "root"
)

// Flag returns the name of the flag that grants a permission of this kind, without its dashes.
func (k Kind) Flag() string { return "allow-" + string(k) }

// Permission is one thing that a node allows.
type Permission struct {
	Kind  Kind   `json:"kind"`
	Value string `json:"value,omitempty"` // the directory, device, server or capability, for the kinds that have one
}

// String returns the flag that grants the permission, as a shell needs it.
func (p Permission) String() string {
	if p.Value == "" {
		return "--" + p.Kind.Flag()
	}
	value := p.Value
	if strings.Contains(value, `"`) { // the flags take comma-separated values
		value = `"` + strings.ReplaceAll(value, `"`, `""`) + `"`
	}
	return "--" + p.Kind.Flag() + " " + shellword.Quote(value)
}

// Command returns the command that grants permissions on a node. Without a node, the command must be run on the node itself.
func Command(node string, permissions ...Permission) string {
	words := []string{strings.TrimSpace("isonomia node allow " + node)}
	for _, p := range permissions {
		words = append(words, p.String())
	}
	return strings.Join(words, " ")
}

// normalized returns the spelling under which equal permissions compare as equal.
func (p Permission) normalized() Permission {
	switch p.Kind {
	case KindPath, KindOwners, KindDevice:
		p.Value = path.Clean(p.Value)
	case KindCapability:
		p.Value, _ = Capability(p.Value)
	default:
	}
	return p
}

// Check returns an error if the permission's value is invalid.
func (p Permission) Check() error {
	var problem string
	_, isCapability := Capability(p.Value)
	_, isUpstream := parseUpstreamPattern(p.Value)
	switch isPath := p.Kind == KindPath || p.Kind == KindOwners; {
	case strings.ContainsFunc(p.Value, func(r rune) bool { return unicode.IsControl(r) || r == '{' || r == '}' }): // no attribute of a node may have these
		problem = "must contain no brace and no control character"
	case isPath && (!path.IsAbs(p.Value) || strings.Contains(p.Value, ",")):
		problem = "must begin with a slash, and contain no comma"
	case p.Kind == KindDevice && (!IsDevicePath(p.Value) || strings.ContainsAny(p.Value, ",*")):
		problem = "must be the exact path of a device below /dev, such as /dev/ttyUSB0, or of a directory of devices, such as /dev/dri"
	case p.Kind == KindUpstream && !isUpstream:
		problem = "is not a host name, address or network; examples are nas.lan:5001, 192.168.1.7 and 192.168.1.0/24"
	case p.Kind == KindCapability && !isCapability:
		problem = "is no capability; see man 7 capabilities"
	default:
		return nil
	}
	return fmt.Errorf("--%s: %q %s", p.Kind.Flag(), p.Value, problem)
}

// Includes reports whether p allows all that other allows.
func (p Permission) Includes(other Permission) bool {
	switch other.Kind {
	case KindPath:
		return p.Kind == KindRoot || (p.Kind == KindPath || p.Kind == KindOwners) && IsWithin(other.Value, p.Value)
	case KindOwners:
		return p.Kind == KindRoot || p.Kind == KindOwners && IsWithin(other.Value, p.Value)
	case KindDevice:
		return p.Kind == KindDevice && IsWithin(other.Value, p.Value)
	case KindCapability:
		return p.Kind == KindRoot || p.normalized() == other.normalized()
	case KindUpstream:
		return p == other || Allowed{}.With(p).AllowsUpstream(other.Value)
	default:
		return p == other
	}
}

// Values returns the field of l that has the values of a kind, or nil for a kind without values.
func (l *Allowed) Values(k Kind) *[]string {
	return map[Kind]*[]string{KindPath: &l.Paths, KindOwners: &l.Owners, KindDevice: &l.Devices, KindUpstream: &l.Upstreams, KindCapability: &l.Capabilities}[k]
}

// Switch returns the field of l that says whether a kind without values is allowed, or nil for other kinds.
func (l *Allowed) Switch(k Kind) *bool {
	return map[Kind]*bool{KindHostNetwork: &l.HostNetwork, KindPrivileged: &l.Privileged, KindRoot: &l.Root}[k]
}

func (l Allowed) asWritten() (all []Permission) {
	for _, k := range []Kind{KindPath, KindOwners, KindDevice, KindHostNetwork, KindPrivileged, KindUpstream, KindCapability, KindRoot} {
		if values := l.Values(k); values != nil {
			for _, v := range *values {
				all = append(all, Permission{k, v})
			}
		} else if *l.Switch(k) {
			all = append(all, Permission{Kind: k})
		}
	}
	return all
}

// Permissions lists what is allowed, each permission once and in its usual spelling.
func (l Allowed) Permissions() (all []Permission) {
	for _, p := range l.asWritten() {
		if p = p.normalized(); !slices.Contains(all, p) {
			all = append(all, p)
		}
	}
	return all
}

// Check returns an error if a capability, a path, an upstream or a device is invalid.
func (l Allowed) Check() error {
	for _, p := range l.asWritten() {
		if err := p.Check(); err != nil {
			return err
		}
	}
	return nil
}

// With returns l with more permissions. It ignores the kinds that only a later release knows.
func (l Allowed) With(more ...Permission) Allowed {
	for _, p := range more {
		if on := l.Switch(p.Kind); on != nil {
			*on = true
		} else if values := l.Values(p.Kind); values != nil && !slices.Contains(*values, p.Value) {
			*values = append(slices.Clip(*values), p.Value)
		}
	}
	return l
}

// Source tells what a node allows, which can change while its agent runs. A nil Source allows nothing.
type Source func() Allowed

// Now returns what the node allows at present.
func (s Source) Now() Allowed {
	if s == nil {
		return Allowed{}
	}
	return s()
}

// Missing returns the fewest permissions that a node must add to allow all that is asked.
func (l Allowed) Missing(a Asked) (missing []Permission) {
	need := func(isAllowed bool, k Kind, value string) {
		if p := (Permission{k, value}); !isAllowed {
			missing, l = append(slices.DeleteFunc(missing, p.Includes), p), l.With(p)
		}
	}
	for _, name := range a.Devices { // allowing root does not grant what only containers can ask for
		need(IsWithin(name, l.Devices...), KindDevice, name)
	}
	need(!a.HostNetwork || l.HostNetwork, KindHostNetwork, "")
	need(!a.Privileged || l.Privileged, KindPrivileged, "")
	if need(l.Root || !a.Root && !slices.ContainsFunc(a.Devices, IsDiskOrMemory), KindRoot, ""); l.Root {
		return missing
	}
	for _, c := range a.Capabilities {
		need(slices.ContainsFunc(l.Capabilities, func(written string) bool { name, _ := Capability(written); return name == c }), KindCapability, c)
	}
	for _, dir := range a.Owners {
		need(isMountAllowed(l.Owners, dir), KindOwners, dir)
	}
	for _, m := range a.Mounts {
		need(isMountAllowed(l.Paths, m.From) || isMountAllowed(l.Owners, m.From), KindPath, m.From)
	}
	if link := path.Clean(a.Link); a.Link != "" {
		need(IsWithin(link, l.Paths...) || IsWithin(path.Dir(link), LinkDirs...), KindPath, link)
	}
	return missing
}

// Refusal says what the node does not allow; "" if it allows all that is asked. The text follows the node's name in a sentence.
func (l Allowed) Refusal(a Asked) string {
	missing := l.Missing(a)
	if len(missing) == 0 {
		return ""
	}
	if i := slices.IndexFunc(a.Devices, IsDiskOrMemory); i >= 0 && !(l.Root && IsWithin(a.Devices[i], l.Devices...)) {
		return "does not allow containers the device " + a.Devices[i] + ", which gives access to a disk or to memory"
	}
	return "does not allow " + map[Kind]string{
		KindPath:        "services to mount the path ",
		KindOwners:      "containers to use the machine's user ids in ",
		KindDevice:      "containers the device ",
		KindHostNetwork: "containers to use its own network",
		KindPrivileged:  "privileged containers, or containers without a seccomp filter",
		KindCapability:  "services the capability ",
		KindRoot:        "services to run as root",
	}[missing[0].Kind] + missing[0].Value
}
