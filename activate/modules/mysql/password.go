package mysql

import (
	"bytes"
	"crypto/rand"
	"crypto/sha1" //nolint:gosec // what MariaDB's usual way to log in is made of
	"crypto/sha256"
	"fmt"
	"slices"
)

func nativePasswordHash(password []byte) string {
	once := sha1.Sum(password)
	return fmt.Sprintf("*%X", sha1.Sum(once[:]))
}

const (
	cryptRounds    = 5000
	cryptSaltBytes = 20 // the salt length that MySQL uses; libraries for SHA-crypt would cut a salt to 16 bytes
)

func cachingSHA2Hash(password []byte) string {
	salt := rand.Text()[:cryptSaltBytes]
	return fmt.Sprintf("$A$%03X$%s%s", cryptRounds/1000, salt, shaCrypt(password, []byte(salt)))
}

// shaCrypt returns the digest of crypt(3)'s method $5$.
func shaCrypt(password, salt []byte) string {
	sum := func(parts ...[]byte) []byte { s := sha256.Sum256(slices.Concat(parts...)); return s[:] }
	stretch := func(b []byte, n int) []byte { return bytes.Repeat(b, n/len(b)+1)[:n] }
	pick := func(first bool, a, b []byte) []byte {
		if first {
			return a
		}
		return b
	}
	alternate := sum(password, salt, password)
	start := slices.Concat(password, salt, stretch(alternate, len(password)))
	for n := len(password); n > 0; n /= 2 {
		start = append(start, pick(n%2 == 1, alternate, password)...)
	}
	digest := sum(start)
	p := stretch(sum(bytes.Repeat(password, len(password))), len(password))
	s := stretch(sum(bytes.Repeat(salt, 16+int(digest[0]))), len(salt))
	for i := range cryptRounds {
		digest = sum(pick(i%2 == 1, p, digest), pick(i%3 != 0, s, nil), pick(i%7 != 0, p, nil), pick(i%2 == 1, digest, p))
	}
	return encodeCryptDigest(digest)
}

// encodeCryptDigest writes a SHA-256 digest in crypt(3)'s alphabet and order of bytes.
func encodeCryptDigest(digest []byte) string {
	const alphabet = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	var text []byte
	write := func(high, middle, low byte, characters int) {
		bits := int(high)<<16 | int(middle)<<8 | int(low)
		for i := range characters {
			text = append(text, alphabet[bits>>(6*i)&63])
		}
	}
	for i := range 10 {
		write(digest[21*i%30], digest[(21*i+10)%30], digest[(21*i+20)%30], 4)
	}
	write(0, digest[31], digest[30], 3)
	return string(text)
}
