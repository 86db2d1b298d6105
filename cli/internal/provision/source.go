package provision

import (
	"archive/tar"
	"bytes"
	"cmp"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
)

const (
	sumsFile        = "SHA256SUMS"
	archiveExt      = "tar.gz"
	maxPayloadBytes = 512 << 20
	fromFlagHint    = "run make dist in a clone of Isonomia, and add --from dist"
)

// Source is a set of release files (executables, archives or packages) from which Isonomia can be installed on machines.
type Source struct {
	name  string
	files []sourceFile
}

type sourceFile struct {
	path, platform string
	format         Format
	load           func() (*payload, error)
}

type payload struct {
	name   string
	format Format
	sha256 string        // the program's hash, if the format is Plain
	data   func() []byte // the package, or the gzipped program
}

// OpenSource opens a directory created by "make dist", one file in such a directory, or an executable. "" means the running program.
func OpenSource(from string) (*Source, error) {
	if from == "" {
		exe, err := os.Executable()
		return &Source{name: "this program", files: []sourceFile{newSourceFile(exe, runtime.GOOS+"/"+runtime.GOARCH, Plain, "")}}, err
	}
	info, err := os.Stat(from)
	if err != nil {
		return nil, usagef(fromFlagHint, "--from: %v", err)
	}
	s, dir := &Source{name: from}, from
	if !info.IsDir() {
		if arch := programArch(from, info); arch != "" {
			s.files = []sourceFile{newSourceFile(from, "linux/"+arch, Plain, "")}
			return s, nil
		}
		dir = filepath.Dir(from)
	}
	sums, err := textfile.ReadFile(filepath.Join(dir, sumsFile), textfile.MaxSetting)
	if err != nil {
		return nil, usagef("archives and packages need the "+sumsFile+" file from make dist in the same directory", "--from %s cannot be verified: %v", from, err)
	}
	for _, f := range parseSums(dir, string(sums)) {
		if _, err := os.Stat(f.path); err == nil && (info.IsDir() || f.path == filepath.Clean(from)) {
			s.files = append(s.files, f)
		}
	}
	if s.files == nil {
		return nil, usagef(fromFlagHint, "--from %s has no archive or package that %s lists", from, sumsFile)
	}
	return s, nil
}

// programArch returns the architecture of an ELF executable, or "" for any other file.
func programArch(path string, info fs.FileInfo) string {
	if !info.Mode().IsRegular() {
		return ""
	}
	f, err := elf.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	return cmp.Or(map[elf.Machine]string{elf.EM_X86_64: "amd64", elf.EM_AARCH64: "arm64"}[f.Machine], f.Machine.String())
}

func parseSums(dir, text string) (files []sourceFile) {
	line := regexp.MustCompile(`(?m)^([0-9a-f]{64}) [ *](?:\./)?(isonomia_[\w.+~-]+_([a-z]+)_([a-z0-9]+)\.(tar\.gz|deb|rpm))\r?$`)
	for _, m := range line.FindAllStringSubmatch(text, -1) {
		files = append(files, newSourceFile(filepath.Join(dir, m[2]), m[3]+"/"+m[4], Format(strings.TrimSuffix(m[5], archiveExt)), m[1]))
	}
	return files
}

func newSourceFile(path, platform string, format Format, sum string) sourceFile {
	return sourceFile{path, platform, format, sync.OnceValues(func() (*payload, error) { return loadPayload(path, format, sum) })}
}

// choose returns the release file for a machine. An existing installation keeps its format; a new one prefers a deb or rpm package.
func (s *Source) choose(m machineSurvey) (sourceFile, error) {
	var platforms []string
	fitting := map[Format][]sourceFile{}
	for _, f := range s.files {
		if platforms = append(platforms, f.platform); f.platform == m.os+"/"+m.arch {
			fitting[f.format] = append(fitting[f.format], f)
		}
	}
	if len(fitting) == 0 {
		slices.Sort(platforms)
		return sourceFile{}, Failf(fromFlagHint, "wrong architecture: the machine is %s/%s, and %s is for %s", m.os, m.arch, s.name, strings.Join(slices.Compact(platforms), ", "))
	}
	format := Plain
	if m.packaged || m.installed == "" && fitting[m.format] != nil {
		format = m.format
	}
	switch files := fitting[format]; {
	case len(files) == 1:
		return files[0], nil
	case len(files) > 1:
		return sourceFile{}, Failf("choose one of these files with --from", "both %s and %s fit", files[0].path, files[1].path)
	case m.packaged:
		return sourceFile{}, Failf(fromFlagHint, "%s was installed by the package manager, and %s has no %s", m.installed, s.name, format)
	case m.installed != "":
		return sourceFile{}, Failf("give a tar.gz archive with --from", "%s was installed without the package manager, and %s has only deb or rpm packages", m.installed, s.name)
	}
	return sourceFile{}, Failf("give a tar.gz archive with --from", "the machine's package manager cannot install %s", s.name)
}

func loadPayload(path string, format Format, sum string) (*payload, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := readPayload(f)
	if err == nil && sum != "" && checksum(data) != sum {
		return nil, Failf("copy or build the file again", "%s does not have the checksum that %s lists", path, sumsFile)
	}
	if err == nil && strings.HasSuffix(path, archiveExt) {
		data, err = extractProgram(data)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	p := &payload{name: filepath.Base(path), format: format, data: func() []byte { return data }}
	if format == Plain {
		p.sha256, p.data = checksum(data), sync.OnceValue(func() []byte { return compress(data) })
	}
	return p, nil
}

func readPayload(r io.Reader) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, maxPayloadBytes+1))
	if len(data) > maxPayloadBytes {
		return nil, fmt.Errorf("the file is larger than %d MiB", maxPayloadBytes>>20)
	}
	return data, err
}

func extractProgram(archive []byte) ([]byte, error) {
	plain, err := gzip.NewReader(bytes.NewReader(archive))
	if err != nil {
		return nil, err
	}
	for entries := tar.NewReader(plain); ; {
		switch h, err := entries.Next(); {
		case err == io.EOF:
			return nil, errors.New("the archive has no file named isonomia")
		case err != nil:
			return nil, err
		case strings.TrimPrefix(h.Name, "./") == "isonomia":
			return readPayload(entries)
		}
	}
}

func compress(data []byte) []byte {
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed) // fails only for an invalid level
	_, _ = w.Write(data)                              // writing to a bytes.Buffer cannot fail
	w.Close()
	return out.Bytes()
}
