package image

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Name is the name of an image in a registry, as in postgres:17@sha256:DIGEST.
type Name struct {
	Repository string
	Tag        string // "latest" if the name has neither a tag nor a digest
	Digest     string
}

// ParseName splits an image name into repository, tag and digest, without validating it.
func ParseName(text string) (n Name) {
	n.Repository, n.Digest, _ = strings.Cut(text, "@")
	if repository, tag, found := strings.CutLast(n.Repository, ":"); found && !strings.Contains(tag, "/") {
		n.Repository, n.Tag = repository, tag
	}
	if text != "" && n.Digest == "" {
		n.Tag = cmp.Or(n.Tag, "latest")
	}
	return n
}

// String returns the image name without its digest, which is too long to display.
func (n Name) String() string { return strings.TrimSuffix(n.Repository+":"+n.Tag, ":") }

// ShortDigest returns the first digits of a digest, as Docker shows them.
func ShortDigest(digest string) string {
	const digits = 12
	digest = digest[strings.IndexByte(digest, ':')+1:]
	return digest[:min(len(digest), digits)]
}

// MaxVersion bounds the length of the version that an image declares.
const MaxVersion = 64

var versionPattern = regexp.MustCompile(`^v?\d[\w.+~:-]*$`)

// DeclaredVersion returns the version of an image's program; "" if the image does not declare one. Docker's official images have
// a variable such as MEDIAWIKI_VERSION, and many others have the label that OCI defines.
func DeclaredVersion(name Name, env []string, labels map[string]string) string {
	program := strings.ToUpper(strings.ReplaceAll(path.Base(name.Repository), "-", "_"))
	if program == "POSTGRES" {
		program = "PG"
	}
	var candidates []string
	for _, variable := range env {
		if value, ok := strings.CutPrefix(variable, program+"_VERSION="); ok {
			candidates = append(candidates, value)
		}
	}
	// Ignore the version label of images built on Ubuntu, which inherit it from their base image.
	if labels["org.opencontainers.image.ref.name"] != "ubuntu" || program == "UBUNTU" {
		candidates = append(candidates, labels["org.opencontainers.image.version"])
	}
	for _, version := range candidates {
		if len(version) <= MaxVersion && versionPattern.MatchString(version) {
			return version
		}
	}
	return ""
}

var versionTagPattern = regexp.MustCompile(`^(v?)(\d{1,9}(?:\.\d{1,9})*)([^.\d].*)?$`)

// tagVersion is a tag such as v1.39.16-alpine.
type tagVersion struct {
	numbers []int
	// shape is equal for tags that can be compared: those with the same prefix, number of components and suffix.
	shape string
}

func parseTag(tag string) (v tagVersion, ok bool) {
	found := versionTagPattern.FindStringSubmatch(tag)
	if found == nil {
		return v, false
	}
	for digits := range strings.SplitSeq(found[2], ".") {
		number, _ := strconv.Atoi(digits) // cannot fail, because the pattern allows at most nine digits
		v.numbers = append(v.numbers, number)
	}
	const firstYear = 2000 // tags that begin with a number this high are dates or build numbers, and are not compared with version numbers
	v.shape = found[1] + strings.Repeat(".", len(v.numbers)) + found[3] + strconv.FormatBool(v.numbers[0] >= firstYear)
	return v, true
}

// HasVersionTag reports whether the tag is a version number, so that NewerTags can look for newer ones.
func (n Name) HasVersionTag() bool {
	_, ok := parseTag(n.Tag)
	return ok
}

// NewerTags returns the tags in all that have the same format as tag and a higher version. It returns at most two: the highest that differs only in
// the last number, which is usually a safe update, and the highest overall.
func NewerTags(tag string, all []string) []string {
	own, ok := parseTag(tag)
	if !ok {
		return nil
	}
	highest := func(sameNumbers int) string {
		best, bestNumbers := "", own.numbers
		for _, other := range all {
			v, ok := parseTag(other)
			if ok && v.shape == own.shape && slices.Equal(v.numbers[:sameNumbers], own.numbers[:sameNumbers]) && slices.Compare(v.numbers, bestNumbers) > 0 {
				best, bestNumbers = other, v.numbers
			}
		}
		return best
	}
	newer := slices.Compact([]string{highest(len(own.numbers) - 1), highest(0)})
	return slices.DeleteFunc(newer, func(t string) bool { return t == "" })
}
