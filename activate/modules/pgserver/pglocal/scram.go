package pglocal

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
)

// Verifier returns the SCRAM verifier of a password (RFC 5802, RFC 7677), so that no statement log contains the password itself. If the argument has
// is already a verifier of that password, it is returned unchanged.
func Verifier(password []byte, has string) string {
	b64 := base64.StdEncoding
	rounds, salt := 4096, make([]byte, 16)
	_, _ = rand.Read(salt) // crypto/rand.Read never fails
	if head, _, ok := strings.Cut(strings.TrimPrefix(has, "SCRAM-SHA-256$"), "$"); ok {
		n, of, _ := strings.Cut(head, ":")
		if r, err := strconv.Atoi(n); err == nil && r > 0 && r < 1e6 {
			if s, err := b64.DecodeString(of); err == nil && scramVerifier(password, r, s) == has {
				return has
			}
		}
	}
	return scramVerifier(password, rounds, salt)
}

func scramVerifier(password []byte, rounds int, salt []byte) string {
	salted, err := pbkdf2.Key(sha256.New, string(password), salt, rounds, sha256.Size)
	if err != nil {
		panic(err) // pbkdf2.Key fails only for other key lengths
	}
	sign := func(text string) []byte {
		h := hmac.New(sha256.New, salted)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	stored := sha256.Sum256(sign("Client Key"))
	b64 := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("SCRAM-SHA-256$%d:%s$%s:%s", rounds, b64(salt), b64(stored[:]), b64(sign("Server Key")))
}
