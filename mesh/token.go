package mesh

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
)

// Token lets a new node ask for admission. Its text is
//
//	iso2.<CA fingerprint>.<token id>.<secret>.<checksum>
//
// all in lower-case base32. The checksum distinguishes a truncated copy from an invalid token. The holder proves
// possession with a signature, so the member that it contacts cannot reuse the token. Tokens of older releases begin
// with iso1; their holder sends the secret itself.
type Token struct {
	CAFingerprint string // see CA.Fingerprint
	ID            string // public name, used by `token list` and `token revoke`
	Secret        []byte // 20 bytes; the cluster keeps only its hash, or the public half of Key
	Sent          bool   // an iso1 token: the holder sends the secret
}

const (
	tokenPrefix   = "iso2"
	sentPrefix    = "iso1"
	tokenLimit    = 512 // bytes of text
	secretBytes   = 20
	tokenIDBytes  = 5
	checksumBytes = 5
)

// Errors of ParseToken.
var (
	ErrNotToken     = errors.New("not a join token (it begins with \"iso2.\")")
	ErrTokenDamaged = errors.New("the token is incomplete or mistyped: copy the whole token")
)

// NewToken makes a random token for the CA with that fingerprint.
func NewToken(caFingerprint string) Token {
	b := make([]byte, tokenIDBytes+secretBytes)
	_, _ = rand.Read(b) // never fails (crypto/rand)
	return Token{CAFingerprint: caFingerprint, ID: lowerBase32.EncodeToString(b[:tokenIDBytes]), Secret: b[tokenIDBytes:]}
}

// String returns the text that ParseToken reads. It contains the secret.
func (t Token) String() string {
	prefix := tokenPrefix
	if t.Sent {
		prefix = sentPrefix
	}
	body := strings.Join([]string{prefix, t.CAFingerprint, t.ID, lowerBase32.EncodeToString(t.Secret)}, ".")
	return body + "." + checksum(body)
}

// Key returns the key with which the holder proves possession of the token.
func (t Token) Key() ed25519.PrivateKey {
	seed := sha256.Sum256(append([]byte("isonomia token key\x00"), t.Secret...))
	return ed25519.NewKeyFromSeed(seed[:])
}

// ParseToken reads a token's text; space around it is ignored.
func ParseToken(s string) (Token, error) {
	s = strings.TrimSpace(s)
	sent := strings.HasPrefix(s, sentPrefix+".")
	if len(s) > tokenLimit || !sent && !strings.HasPrefix(s, tokenPrefix+".") {
		return Token{}, ErrNotToken
	}
	cut := strings.LastIndexByte(s, '.')
	f := strings.Split(s[:cut], ".")
	if len(f) != 4 || s[cut+1:] != checksum(s[:cut]) {
		return Token{}, ErrTokenDamaged
	}
	secret, err := lowerBase32.DecodeString(f[3])
	if err != nil || len(secret) != secretBytes || lowerBase32.EncodeToString(secret) != f[3] {
		return Token{}, fmt.Errorf("%w (the secret part of the token does not decode to %d bytes)", ErrTokenDamaged, secretBytes)
	}
	if !validID(f[1]) || f[2] == "" {
		return Token{}, fmt.Errorf("%w (the CA fingerprint or the id in the token is invalid)", ErrTokenDamaged)
	}
	return Token{CAFingerprint: f[1], ID: f[2], Secret: secret, Sent: sent}, nil
}

func checksum(body string) string {
	sum := sha256.Sum256([]byte(body))
	return lowerBase32.EncodeToString(sum[:checksumBytes])
}
