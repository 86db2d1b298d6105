// Package image is what a container image says of itself, as it lies in a package. The command line writes it, and the agent
// reads it.
//
//	image.json   Config
//	rootfs/      the files, all layers applied
package image

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
)

// Names in the package.
const (
	ConfigFile = "image.json"
	Root       = "rootfs"
)

// Bounds of what an image may say.
const (
	MaxConfig  = 4 << 20 // bytes of ConfigFile
	MaxVolumes = 100
)

// Config is how the image wants to be run, and what of its files a package cannot keep.
type Config struct {
	Entrypoint []string `json:"entrypoint,omitempty"`
	Cmd        []string `json:"cmd,omitempty"`
	Env        []string `json:"env,omitempty"` // NAME=value
	Dir        string   `json:"dir,omitempty"` // working directory; absolute
	// User is the name of whom it runs as, and Home his home directory. The user's number means nothing here.
	User       string   `json:"user,omitempty"`
	Home       string   `json:"home,omitempty"`
	StopSignal string   `json:"stop_signal,omitempty"` // as in state.Launch
	Volumes    []string `json:"volumes,omitempty"`     // absolute paths, in order
	Ports      []string `json:"ports,omitempty"`       // as in EXPOSE: "80/tcp"
	// Modes has files and directories that not everybody may read, by their mode in octal digits: some programs insist on that.
	Modes map[string][]string `json:"modes,omitempty"`
}

// Parse reads a ConfigFile, which may come from anybody.
func Parse(raw []byte) (c Config, err error) {
	if len(raw) > MaxConfig {
		return c, fmt.Errorf("%s has more than %d MiB", ConfigFile, MaxConfig>>20)
	}
	if err := json.Unmarshal(raw, &c); err != nil {
		return c, fmt.Errorf("read %s: %w", ConfigFile, err)
	}
	return c, c.Check()
}

// Check returns what in the configuration cannot be.
func (c Config) Check() error {
	if len(c.Volumes) > MaxVolumes {
		return fmt.Errorf("the image has %d volumes, more than %d", len(c.Volumes), MaxVolumes)
	}
	for _, p := range append(slices.Clone(c.Volumes), c.Dir) {
		if p != "" && (!path.IsAbs(p) || path.Clean(p) != p || strings.ContainsRune(p, 0)) {
			return fmt.Errorf("the image has a directory %q", p)
		}
	}
	if slices.Contains(c.Volumes, "/") {
		return errors.New("the image has a volume in the place of all its files")
	}
	for _, e := range c.Env {
		if name, _, ok := strings.Cut(e, "="); !ok || name == "" {
			return fmt.Errorf("the image has an environment variable %.40q", e)
		}
	}
	return nil
}

// Command returns what is run: the entry point with the arguments, or those that the image has itself. bare leaves the entry point out.
func (c Config) Command(args []string, bare bool) []string {
	if len(args) == 0 {
		args = c.Cmd
	}
	if bare {
		return args
	}
	return slices.Concat(c.Entrypoint, args)
}

// VolumeDir returns the name of a volume's directory among the data of a service: "/var/lib/mysql" is var-lib-mysql. Different volumes have
// different ones.
func VolumeDir(volume string) string {
	return strings.NewReplacer("/", "-", "-", "%2d", "%", "%25").Replace(strings.TrimPrefix(volume, "/"))
}

// Account returns /etc/passwd or /etc/group of an image with the numbers of the service's user in the place of the image's. A user without a line gets
// one: programs look up their own name.
func Account(text, name string, line func(old []string) []string) string {
	var b strings.Builder
	found := false
	for l := range strings.Lines(text) {
		if f := strings.Split(strings.TrimRight(l, "\n"), ":"); f[0] == name && !found {
			l, found = strings.Join(line(f), ":")+"\n", true
		}
		b.WriteString(strings.TrimRight(l, "\n") + "\n")
	}
	if !found {
		b.WriteString(strings.Join(line(nil), ":") + "\n")
	}
	return b.String()
}
