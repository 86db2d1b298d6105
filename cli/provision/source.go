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
	files []releaseFile
}

type releaseFile struct {
	path, platform string
	format         Format
	load           func() (*programUpload, error)
}

type programUpload struct {
	name   string
	format Format
	sha256 string        // the program's hash, if the format is Plain
	data   func() []byte // the package, or the gzipped program
}

// OpenSource opens a directory created by "make dist", one file in such a directory, or an executable. "" means the running program.
func OpenSource(from string) (*Source, error) {
	if from == "" {
		exe, err := os.Executable()
		return &Source{name: "this program", files: []releaseFile{newReleaseFile(exe, runtime.GOOS+"/"+runtime.GOARCH, Plain, "")}}, err
	}
	info, err := os.Stat(from)
	if err != nil {
		return nil, usageErrorf(fromFlagHint, "--from: %v", err)
	}
	s, dir := &Source{name: from}, from
	if !info.IsDir() {
		if arch := programArch(from, info); arch != "" {
			s.files = []releaseFile{newReleaseFile(from, "linux/"+arch, Plain, "")}
			return s, nil
		}
		dir = filepath.Dir(from)
	}
	sums, err := textfile.ReadFile(filepath.Join(dir, sumsFile), textfile.MaxSetting)
	if err != nil {
		return nil, usageErrorf("archives and packages need the "+sumsFile+" file from make dist in the same directory", "--from %s cannot be verified: %v", from, err)
	}
	for _, f := range parseChecksumFile(dir, string(sums)) {
		if _, err := os.Stat(f.path); err == nil && (info.IsDir() || f.path == filepath.Clean(from)) {
			s.files = append(s.files, f)
		}
	}
	if s.files == nil {
		return nil, usageErrorf(fromFlagHint, "--from %s has no archive or package that %s lists", from, sumsFile)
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

func parseChecksumFile(dir, text string) (files []releaseFile) {
	line := regexp.MustCompile(`(?m)^([0-9a-f]{64}) [ *](?:\./)?(isonomia_[\w.+~-]+_([a-z]+)_([a-z0-9]+)\.(tar\.gz|deb|rpm))\r?$`)
	for _, m := range line.FindAllStringSubmatch(text, -1) {
		files = append(files, newReleaseFile(filepath.Join(dir, m[2]), m[3]+"/"+m[4], Format(strings.TrimSuffix(m[5], archiveExt)), m[1]))
	}
	return files
}

func newReleaseFile(path, platform string, format Format, sum string) releaseFile {
	return releaseFile{path, platform, format, sync.OnceValues(func() (*programUpload, error) { return loadProgramUpload(path, format, sum) })}
}

// chooseReleaseFile returns the release file for a machine. An existing installation keeps its format; a new one prefers a deb or rpm package.
func (s *Source) chooseReleaseFile(m basicMachineInfo) (releaseFile, error) {
	var platforms []string
	fitting := map[Format][]releaseFile{}
	for _, f := range s.files {
		if platforms = append(platforms, f.platform); f.platform == m.os+"/"+m.arch {
			fitting[f.format] = append(fitting[f.format], f)
		}
	}
	if len(fitting) == 0 {
		slices.Sort(platforms)
		return releaseFile{}, Failf(fromFlagHint, "wrong architecture: the machine is %s/%s, and %s is for %s", m.os, m.arch, s.name, strings.Join(slices.Compact(platforms), ", "))
	}
	format := Plain
	if m.packaged || m.installed == "" && fitting[m.format] != nil {
		format = m.format
	}
	switch files := fitting[format]; {
	case len(files) == 1:
		return files[0], nil
	case len(files) > 1:
		return releaseFile{}, Failf("choose one of these files with --from", "both %s and %s fit", files[0].path, files[1].path)
	case m.packaged:
		return releaseFile{}, Failf(fromFlagHint, "%s was installed by the package manager, and %s has no %s", m.installed, s.name, format)
	case m.installed != "":
		return releaseFile{}, Failf("give a tar.gz archive with --from", "%s was installed without the package manager, and %s has only deb or rpm packages", m.installed, s.name)
	}
	return releaseFile{}, Failf("give a tar.gz archive with --from", "the machine's package manager cannot install %s", s.name)
}

func loadProgramUpload(path string, format Format, sum string) (*programUpload, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := readPayload(f)
	if err == nil && sum != "" && sha256Hex(data) != sum {
		return nil, Failf("copy or build the file again", "%s does not have the checksum that %s lists", path, sumsFile)
	}
	if err == nil && strings.HasSuffix(path, archiveExt) {
		data, err = extractProgram(data)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	p := &programUpload{name: filepath.Base(path), format: format, data: func() []byte { return data }}
	if format == Plain {
		p.sha256, p.data = sha256Hex(data), sync.OnceValue(func() []byte { return gzipBytes(data) })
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

func gzipBytes(data []byte) []byte {
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed) // NewWriterLevel fails only for an invalid compression level
	_, _ = w.Write(data)                              // writing to a bytes.Buffer cannot fail
	w.Close()
	return out.Bytes()
}
