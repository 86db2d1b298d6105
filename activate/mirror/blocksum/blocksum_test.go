package blocksum

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestSumFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "image")
	image := make([]byte, readBufferBytes+2*BlockSize)
	copy(image[readBufferBytes+BlockSize:], bytes.Repeat([]byte{0xff}, BlockSize))
	testkit.Check(t, os.WriteFile(path, image, 0o600))
	sums, err := SumFile(path, Part{Length: int64(len(image))})
	if err != nil || sums.blockCount() != len(image)/BlockSize || sums.DataBytes() != BlockSize {
		t.Fatalf("%d blocks with %d bytes of data: %v", sums.blockCount(), sums.DataBytes(), err)
	}
	const ofZerosAndOnes = "98f9418925c1fe13" // other releases compute the same
	if last, err := SumFile(path, Part{Offset: readBufferBytes, Length: 2 * BlockSize}); err != nil || hex.EncodeToString(last) != ofZerosAndOnes {
		t.Errorf("%x, %v", last, err)
	}
	for _, part := range []Part{{}, {Offset: -BlockSize, Length: BlockSize}, {Offset: 1, Length: BlockSize}, {Length: 2 * PartSize}, {Length: PartSize}} {
		if _, err := SumFile(path, part); err == nil {
			t.Errorf("%+v was read", part)
		}
	}
}

func TestDifferences(t *testing.T) {
	t.Parallel()
	// Each letter is a block. The last look is repeated.
	for name, c := range map[string]struct {
		looks [][2]string
		want  int // -1: an error
	}{
		"equal":                        {[][2]string{{"abc", "abc"}}, 0},
		"damaged":                      {[][2]string{{"abc", "aXY"}}, 2},
		"a write reaches the peer":     {[][2]string{{"aB", "ab"}, {"aB", "ab"}, {"aB", "aB"}}, 0},
		"a write reaches the own disk": {[][2]string{{"ab", "aB"}, {"aB", "aB"}}, 0},
		"a busy block is never equal":  {[][2]string{{"a1", "a2"}, {"a3", "a4"}}, 0},
		"damage beside a busy block":   {[][2]string{{"a1", "X2"}, {"a3", "X4"}}, 1},
		"the pair parts":               {[][2]string{{"ab", "aX"}, {"", ""}}, -1},
		"a short answer":               {[][2]string{{"ab", "a"}}, -1},
		"a short answer later":         {[][2]string{{"ab", "aX"}, {"ab", "a"}}, -1},
	} {
		synctest.Test(t, func(t *testing.T) {
			sumsOf := func(blocks string) (sums Sums) {
				for _, letter := range []byte(blocks) {
					sums = append(sums, 0, 0, 0, letter)
				}
				return sums
			}
			looks := c.looks
			got, err := Differences(t.Context(), func(context.Context) (own, peer Sums, _ error) {
				now := looks[0]
				if len(looks) > 1 {
					looks = looks[1:]
				}
				if now[0] == "" {
					return nil, nil, errors.New("apart")
				}
				return sumsOf(now[0]), sumsOf(now[1]), nil
			})
			if err != nil {
				got = -1
			}
			if got != c.want {
				t.Errorf("%s: %d blocks differ, want %d: %v", name, got, c.want, err)
			}
		})
	}
}
