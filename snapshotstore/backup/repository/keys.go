package repository

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"
	"github.com/fxamacker/cbor/v2"

	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

const (
	keySize = 32
	// keyFileCopies is more than one, because no backup can be read without a key file.
	keyFileCopies    = 2
	signatureContext = "isonomia remote 1 keys\n"
)

// KeyRing holds the encryption keys of a remote. It can be encoded as JSON or CBOR.
type KeyRing struct {
	Repository string   `json:"repository"` // a random id that distinguishes this repository from others
	Keys       [][]byte `json:"keys"`       // the encryption keys, oldest first; new objects are encrypted with the last
}

// NewKeyRing returns the ring of a new repository.
func NewKeyRing() KeyRing {
	return KeyRing{Repository: hex.EncodeToString(randomBytes(len(digest{})))}.Rotated()
}

// Rotated returns the ring with a new key added. Objects encrypted with the older keys remain in use.
func (k KeyRing) Rotated() KeyRing {
	k.Keys = append(slices.Clone(k.Keys), randomBytes(keySize))
	return k
}

// String returns a placeholder, so that the keys never appear in logs or errors.
func (k KeyRing) String() string { return "(key ring)" }

func (k KeyRing) keySet() (*keySet, error) {
	badKey := func(key []byte) bool { return len(key) != keySize }
	if parseDigest(k.Repository).String() != k.Repository || len(k.Keys) == 0 || slices.ContainsFunc(k.Keys, badKey) {
		return nil, fmt.Errorf("the key ring is %w", ErrDamaged)
	}
	set := &keySet{byID: map[digest][]byte{}}
	for _, key := range k.Keys {
		set.current = digest(deriveKey(key, nil, "key id"))
		set.byID[set.current] = key
	}
	return set, nil
}

// Recipient is the public part of a recovery key, to which key files are encrypted. Without a Signer, they are unsigned.
type Recipient struct {
	Recipient string
	Signer    ed25519.PrivateKey
}

type keyFile struct {
	Content   []byte `cbor:"1,keyasint"` // an encoded keyFileContent
	Signature []byte `cbor:"2,keyasint,omitempty"`
}

type keyFileContent struct {
	Repository string   `cbor:"1,keyasint"`
	Keys       [][]byte `cbor:"2,keyasint"`
	Secret     []byte   `cbor:"3,keyasint"`
	Sequence   uint32   `cbor:"4,keyasint"` // number of key files that existed before this one
}

// PublishKeys claims an empty remote, and uploads the key ring and a secret, encrypted to each recipient, unless intact copies exist. Call it before
// each Begin. An unchanged secret must be passed with identical bytes.
func (r *Repository) PublishKeys(ctx context.Context, to []Recipient, secret []byte) error {
	if r.opts.ReadOnly {
		return ErrReadOnly
	}
	if len(to) == 0 {
		return errors.New("there is no recovery key, so nobody could decrypt the backups")
	}
	claimed, err := r.isInitialized(ctx)
	if err != nil {
		return err
	}
	l, err := listRemote(ctx, r.remote, keysDir)
	if err != nil {
		return err
	}
	for _, recipient := range to {
		if err := r.publishKeyFiles(ctx, l.keys, recipient, secret); err != nil {
			return fmt.Errorf("store the keys: %w", err)
		}
	}
	if claimed {
		return nil
	}
	return r.remote.Put(ctx, formatVersionObjectName(r.ring.Repository), fmt.Appendf(nil, "isonomia remote %d\n", formatVersion))
}

// publishKeyFiles uploads key files for one recipient. The writer cannot decrypt them, so it recognises existing ones by a tag in their names. The
// tag covers the file's hash, so nobody without the key ring can forge one.
func (r *Repository) publishKeyFiles(ctx context.Context, listed []string, to Recipient, secret []byte) error {
	content := keyFileContent{Repository: r.ring.Repository, Keys: r.ring.Keys, Secret: secret}
	subject, err := cbor.Marshal([]any{content, to.Recipient, to.Signer != nil})
	if err != nil {
		return err
	}
	nameOf := func(hash string) string {
		return keysDir + digest(deriveKey(subject, []byte(hash), "key file")).String() + "-" + hash
	}
	copies := 0
	for _, name := range listed {
		if _, hash, _ := strings.Cut(name, "-"); nameOf(hash) != name {
			continue
		}
		if _, err := downloadAndVerifyHash(ctx, r.remote, name); err == nil {
			copies++
		} else if !isDamagedOrMissing(err) {
			return err
		}
	}
	for content.Sequence = uint32(len(listed)); copies < keyFileCopies; copies++ {
		file, err := encryptKeyFile(content, to)
		if err != nil {
			return err
		}
		if err := r.uploadAndReadBack(ctx, nameOf(digestOf(file).String()), file); err != nil {
			return err
		}
	}
	return nil
}

func encryptKeyFile(content keyFileContent, to Recipient) ([]byte, error) {
	recipient, err := age.ParseX25519Recipient(to.Recipient)
	if err != nil {
		return nil, err
	}
	var file keyFile
	if file.Content, err = cbor.Marshal(content); err != nil {
		return nil, err
	}
	if to.Signer != nil {
		file.Signature = ed25519.Sign(to.Signer, append([]byte(signatureContext), file.Content...))
	}
	plain, err := appendCompressedCBOR(nil, file)
	if err != nil {
		return nil, err
	}
	encrypted, err := age.EncryptReader(bytes.NewReader(plain), recipient)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(encrypted)
}

func decryptKeyFile(data []byte, identity age.Identity) ([]byte, error) {
	plain, err := age.Decrypt(bytes.NewReader(data), identity)
	if _, other := errors.AsType[*age.NoIdentityMatchError](err); other {
		return nil, ErrWrongKey
	}
	if err == nil {
		data, err = io.ReadAll(plain)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return data, nil
}

func parseKeyFile(plain []byte, verifier ed25519.PublicKey) (content keyFileContent, signed bool, err error) {
	var file keyFile
	if err := decodeTrailingCBOR(plain, &file); err != nil {
		return content, false, err
	}
	if err := decoder().Unmarshal(file.Content, &content); err != nil {
		return content, false, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	_, err = KeyRing{content.Repository, content.Keys}.keySet()
	signed = len(verifier) == ed25519.PublicKeySize && ed25519.Verify(verifier, append([]byte(signatureContext), file.Content...), file.Signature)
	return content, signed, err
}

// Unlocked holds the keys and secrets that a recovery key has decrypted on a remote.
type Unlocked struct {
	Ring    KeyRing
	Secrets [][]byte // all secrets ever published, newest first
	Signed  bool
}

// Unlock decrypts a remote's key ring with a recovery key. verifier is the public half of that key's Signer. Anybody can encrypt to a recovery key,
// so an unsigned key file is used only if it extends the signed ring, or if no file is signed and allowUnsigned is set.
func Unlock(ctx context.Context, rem remote.Store, identity age.Identity, verifier ed25519.PublicKey, allowUnsigned bool) (Unlocked, error) {
	claims, err := listRemote(ctx, rem, versionDir)
	if err != nil {
		return Unlocked{}, err
	}
	l, err := listRemote(ctx, rem, keysDir)
	if err != nil {
		return Unlocked{}, err
	}
	bySigned := map[bool][]keyFileContent{}
	var wrongKey, damage error
	for _, name := range l.keys {
		switch content, signed, err := readKeyFile(ctx, rem, name, identity, verifier); {
		case err == nil:
			bySigned[signed] = append(bySigned[signed], content)
		case errors.Is(err, ErrWrongKey):
			wrongKey = err
		case isDamagedOrMissing(err):
			damage = withObjectName(name, err)
		default:
			return Unlocked{}, err
		}
	}
	switch signed, unsigned := bySigned[true], bySigned[false]; {
	case len(signed) > 0:
		ring := mergeKeyFiles(signed, claims, true).Ring
		unsigned = slices.DeleteFunc(unsigned, func(file keyFileContent) bool { return !file.extendsKeyRing(ring) })
		return mergeKeyFiles(slices.Concat(signed, unsigned), claims, true), nil
	case allowUnsigned && len(unsigned) > 0:
		return mergeKeyFiles(unsigned, claims, false), nil
	case len(bySigned) > 0:
		return Unlocked{}, ErrUnsigned
	}
	absent := ErrEmpty
	for repository := range claims.versions {
		if _, err := claims.belongsToRepository(repository, false); err != nil {
			return Unlocked{}, err
		}
		absent = fmt.Errorf("the remote is %w: %s is empty", ErrDamaged, keysDir)
	}
	return Unlocked{}, cmp.Or(errors.Join(wrongKey, damage), absent)
}

// extendsKeyRing reports whether a key file has all keys of the key ring plus new ones. Its author knew the ring, so could write backups anyway.
func (c keyFileContent) extendsKeyRing(ring KeyRing) bool {
	n := len(ring.Keys)
	return c.Repository == ring.Repository && len(c.Keys) > n && slices.EqualFunc(c.Keys[:n], ring.Keys, bytes.Equal)
}

func readKeyFile(ctx context.Context, rem remote.Store, name string, identity age.Identity, verifier ed25519.PublicKey) (keyFileContent, bool, error) {
	data, err := downloadAndVerifyHash(ctx, rem, name)
	if err == nil {
		data, err = decryptKeyFile(data, identity)
	}
	if err != nil {
		return keyFileContent{}, false, err
	}
	return parseKeyFile(data, verifier)
}

// mergeKeyFiles combines the keys and secrets of all files, so that a file uploaded late by a former writer cannot hide any.
func mergeKeyFiles(files []keyFileContent, claims *remoteListing, signed bool) Unlocked {
	slices.SortStableFunc(files, func(a, b keyFileContent) int {
		return cmp.Or(len(claims.versions[b.Repository])-len(claims.versions[a.Repository]), len(b.Keys)-len(a.Keys), cmp.Compare(b.Sequence, a.Sequence))
	})
	out := Unlocked{Ring: KeyRing{Repository: files[0].Repository}, Signed: signed}
	keys, secrets := set[string]{}, set[string]{}
	for _, file := range files {
		for _, key := range slices.Backward(file.Keys) {
			if keys.add(string(key)) {
				out.Ring.Keys = append(out.Ring.Keys, key)
			}
		}
		if secrets.add(string(file.Secret)) {
			out.Secrets = append(out.Secrets, file.Secret)
		}
	}
	slices.Reverse(out.Ring.Keys)
	return out
}
