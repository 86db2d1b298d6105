package repository

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/fxamacker/cbor/v2"

	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote/remotetest"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
)

var record = flag.Bool("record", false, "write testdata/format-N for a new version of the format")

// recorded is what opens a recorded remote. These keys protect nothing else.
type recorded struct {
	Identity string
	Verifier ed25519.PublicKey
}

var recordedFiles = map[string][]byte{"dir/orders": []byte(strings.Repeat("order\n", 1000)), "noise": noise(1, 20_000), "empty": nil}

// recordRemote uses every kind of object, and two keys.
func recordRemote(t *testing.T, dir string) {
	check(t, os.Mkdir(dir, 0o755)) // a recording is never replaced
	s, store := newSite(t), newStore(t)
	dropped := s.save(noise(1, 10))
	s.save(noise(2, 9000))
	s.ring = s.ring.Rotated()
	s.r = s.open(s)
	check(t, s.r.PublishKeys(t.Context(), s.key.recipients(), stateKey[:]))
	s.pruneDaily(1, dropped)
	s.saveTree(store, putState(t, store, recordedFiles))
	s.opts.Lock = day
	must(s.open(s).ExtendLocks(t.Context(), nil))
	files := map[string][]byte{"test-key.json": must(json.Marshal(recorded{s.key.identity.String(), s.key.signer.Public().(ed25519.PublicKey)}))}
	for name, o := range s.objects {
		files[name] = o.data
	}
	check(t, os.CopyFS(dir, os.DirFS(writeFiles(t, files))))
}

func TestRecordedRemotesOpen(t *testing.T) {
	t.Parallel()
	if *record {
		recordRemote(t, fmt.Sprint("testdata/format-", formatVersion))
	}
	for version := 1; version <= formatVersion; version++ {
		server := remotetest.Directory(t)
		dir := server.URL.Path
		check(t, os.CopyFS(dir, os.DirFS(fmt.Sprint("testdata/format-", version))))
		var key recorded
		check(t, json.Unmarshal(must(os.ReadFile(filepath.Join(dir, "test-key.json"))), &key))
		rem := server.Open(t, remote.Options{})
		found := must(Unlock(t.Context(), rem, must(age.ParseX25519Identity(key.Identity)), key.Verifier, false))
		if !bytes.Equal(found.Secrets[0], stateKey[:]) {
			t.Errorf("the secrets are %q", found.Secrets)
		}
		open := func() *Repository {
			return must(Open(t.Context(), rem, found.Ring, Options{Now: func() time.Time { return new(bucket).now().Add(3 * day) }}))
		}
		readRecorded(t, open())
		check(t, os.RemoveAll(filepath.Join(dir, indexDir)))
		if got := must(open().Prune(t.Context(), nil)); got.Deleted != 2 {
			t.Errorf("%+v", got)
		}
		readRecorded(t, open())
	}
}

func readRecorded(t *testing.T, r *Repository) {
	if got := must(r.Check(t.Context(), CheckOptions{ReadBytes: -1})); got.Backups != 2 || got.Problems != nil {
		t.Fatalf("%+v", got)
	}
	refs := must(r.Backups(t.Context()))
	check(t, verifyValues(t.Context(), r, refs[1]))
	store, root, dest := newStore(t), must(r.Backup(t.Context(), refs[0])).Items[0].Roots[0], filepath.Join(t.TempDir(), "state")
	check(t, store.Fetch(t.Context(), root, []snapshotstore.Source{r.Source(testScope)}, snapshotstore.FetchOptions{Patient: true}))
	must(store.RestoreState(t.Context(), root, dest, snapshotstore.RestoreOptions{}))
	sameFiles(t, writeFiles(t, recordedFiles), dest)
}

// FuzzEnvelope: what was sealed opens, but not after any change or cut.
func FuzzEnvelope(f *testing.F) {
	keys := must(NewKeyRing().keySet())
	for _, at := range []uint16{0, versionOffset, kindOffset, keyOffset, saltOffset, headerSize, headerSize + encryptedSegmentSize} {
		f.Add(uint16(2*segmentSize-100), at, byte(1))
	}
	f.Fuzz(func(t *testing.T, size, at uint16, change byte) {
		body := noise(1, int(size))
		sealed := must(keys.encryptObject(encryptedPackKind, bytes.Clone(body), "document"))
		if !bytes.HasPrefix(must(keys.decryptObject(encryptedPackKind, bytes.Clone(sealed))), body) {
			t.Fatal("another body")
		}
		cut := bytes.Clone(sealed[:int(at)%len(sealed)])
		sealed[len(cut)] ^= max(change, 1)
		for _, bad := range [][]byte{cut, sealed} {
			if _, err := keys.decryptObject(encryptedPackKind, bad); !isPermanentObjectError(err) {
				t.Fatalf("got %v", err)
			}
		}
	})
}

// FuzzDocuments feeds the parsers behind the encryption. An accepted table must be safe to read by.
func FuzzDocuments(f *testing.F) {
	ring := NewKeyRing()
	sealed := must(must(ring.keySet()).encryptObject(encryptedPackKind, make([]byte, 20_000), nil))
	p := &pack{header: sealed[:headerSize], size: len(sealed), kind: nodeKind}
	f.Add(must(cbor.Marshal(indexDocument{[]packTableOfContents{p.tableOfContentsWithEntries([]packEntry{{end: 10}, {end: 20_000}})}, []string{BackupRef{ID: "0123456789abcdef"}.objectName()}, []digest{{}}})))
	f.Add(must(cbor.Marshal(Backup{Items: []Item{{"a", []tree.ID{{}}, []byte("b")}}}.toDocument())))
	f.Add(must(cbor.Marshal(keyFile{must(cbor.Marshal(keyFileContent{ring.Repository, ring.Keys, nil, 1})), make([]byte, ed25519.SignatureSize)})))
	r := must(Open(f.Context(), &bucket{objects: map[string]bucketObject{p.objectName(): {data: sealed}}}, ring, Options{}))
	verifier := newRecoveryKey().signer.Public().(ed25519.PublicKey)
	f.Fuzz(func(t *testing.T, data []byte) {
		framed := compressor().EncodeAll(data, nil)
		for _, plain := range [][]byte{data, binary.BigEndian.AppendUint32(framed, uint32(len(framed)))} {
			if _, signed, _ := parseKeyFile(plain, verifier); signed {
				t.Fatal("a false signature passes")
			}
			if err := decodeTrailingCBOR(plain, &backupDocument{}); err != nil {
				wantError(t, err, ErrDamaged, "")
			}
			var doc indexDocument
			decodeTrailingCBOR(plain, &doc)
			x, err := doc.toIndex(indexRef{}, nil, newPackTableStore())
			if err != nil {
				continue
			}
			for _, p := range x.packs {
				for i := range p.entries.length {
					check(t, r.readObjectsAtLocations(t.Context(), []objectLocation{{p, i}}, func(object, error) error { return nil }))
				}
			}
		}
	})
}

func FuzzNode(f *testing.F) {
	f.Add(appendTreeNode(nil, []childReference{{objectKey{chunkKind, tree.ID{1}}, 5}}, []byte("stored")))
	f.Fuzz(func(t *testing.T, data []byte) {
		if refs, stored, err := parseTreeNode(data); err == nil && !bytes.Equal(appendTreeNode(nil, refs, stored), data) {
			t.Fatal("it encodes differently")
		}
	})
}

// FuzzNames: only names of the documented forms are taken.
func FuzzNames(f *testing.F) {
	for _, name := range must(fs.Glob(os.DirFS("testdata/format-1"), "*/*")) {
		f.Add(name)
	}
	forms := regexp.MustCompile(strings.NewReplacer("HEX", "[0-9a-f]{32}", "TIME", `\d{8}T\d{6}Z`).Replace(
		`^((packs|locks)/HEX|keys/HEX-HEX|index/\d{10}-HEX|version/\d+-HEX|marks/HEX-TIME-[^/-]*|backups/\d{10}-TIME-[0-9a-f]{16})$`))
	f.Fuzz(func(t *testing.T, name string) {
		l := parseListing([]remote.Object{{Name: name}})
		if len(l.versions)+len(l.keys)+len(l.receipts)+len(l.written)+len(l.packs)+len(l.marks) > 0 && !forms.MatchString(name) {
			t.Fatalf("%q is taken", name)
		}
	})
}
