package image

import (
	"strings"
	"testing"
)

func TestParseName(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]Name{
		"":                        {},
		"redis":                   {"redis", "latest", ""},
		"host:5000/a/b":           {"host:5000/a/b", "latest", ""},
		"host:5000/a:1.2":         {"host:5000/a", "1.2", ""},
		"redis@sha256:ab":         {"redis", "", "sha256:ab"},
		"redis:7-alpine@sha256:a": {"redis", "7-alpine", "sha256:a"},
	} {
		if got := ParseName(text); got != want {
			t.Errorf("%q: %+v, want %+v", text, got, want)
		}
	}
}

func TestNewerTags(t *testing.T) {
	t.Parallel()
	all := strings.Fields("latest 1.39 1.39.9 1.39.16 1.39.17 1.39.100-rc1 1.39.18-fpm 1.43 1.43.2 1.43.2-fpm v2.0.0 17 18 20240101 2024.1.1 18rc1")
	for tag, want := range map[string]string{
		"1.39.16": "1.39.17 1.43.2", "1.39.9-fpm": "1.39.18-fpm 1.43.2-fpm", "1.39": "1.43", "1.39.17": "1.43.2", "v1.0.0": "v2.0.0",
		"17": "18", "1.43.2": "", "latest": "", "20230101": "20240101",
	} {
		if got := strings.Join(NewerTags(tag, all), " "); got != want {
			t.Errorf("%s: %q, want %q", tag, got, want)
		}
	}
}

func TestDeclaredVersion(t *testing.T) {
	t.Parallel()
	const label = "org.opencontainers.image.version"
	for _, c := range []struct {
		name   string
		env    []string
		labels map[string]string
		want   string
	}{
		{"mediawiki:1.39", []string{"PHP_VERSION=8.1.2", "MEDIAWIKI_VERSION=1.39.17"}, nil, "1.39.17"},
		{"postgres:17", []string{"GOSU_VERSION=1.17", "PG_VERSION=17.2-1.pgdg120+1"}, nil, "17.2-1.pgdg120+1"},
		{"example.org/team/app", []string{"NODE_VERSION=22.1.0"}, map[string]string{label: "v3.1"}, "v3.1"},
		{"app", nil, map[string]string{label: "24.04", "org.opencontainers.image.ref.name": "ubuntu"}, ""},
		{"app", nil, map[string]string{label: "1\x1b[31m"}, ""},
	} {
		if got := DeclaredVersion(ParseName(c.name), c.env, c.labels); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func FuzzNewerTags(f *testing.F) {
	f.Add("host:1/a:1.2-x@sha256:0", "1.3-x 2.0-x 1.2.3")
	f.Fuzz(func(t *testing.T, name, tags string) {
		tag := ParseName(name).Tag
		for _, newer := range NewerTags(tag, strings.Fields(tags)) {
			if len(NewerTags(newer, []string{tag})) > 0 {
				t.Errorf("%q and %q are each newer than the other", tag, newer)
			}
		}
	})
}
