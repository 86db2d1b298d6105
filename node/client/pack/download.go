package pack

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/bigtemp"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	downloadTries = 3
	downloadPause = time.Second // before the second try; then twice as long
	answerWithin  = 30 * time.Second
	stallsAfter   = time.Minute         // without a byte
	keptUnused    = 30 * 24 * time.Hour // in the cache
)

// DigestError reports that a downloaded file does not match its expected digest.
type DigestError struct{ URL, Got, Want string }

func (e *DigestError) Error() string {
	return fmt.Sprintf("%s has the digest sha256=%s, not %s", e.URL, e.Got, e.Want)
}

// CacheDir returns where downloads are kept.
func CacheDir(getenv func(string) string) string {
	if dir := getenv("XDG_CACHE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "isonomia")
	}
	if dir := getenv("LocalAppData"); dir != "" && runtime.GOOS == "windows" {
		return filepath.Join(dir, "isonomia")
	}
	if home := getenv("HOME"); home != "" {
		return filepath.Join(home, ".cache", "isonomia")
	}
	return filepath.Join(bigtemp.Dir(), fmt.Sprintf("isonomia-cache-%d", os.Geteuid()))
}

// Download returns the path of a cached copy of url, and downloads it if necessary. digest is the expected SHA-256 in
// hex. progress gets the bytes received so far and the total, which is 0 if unknown.
func Download(ctx context.Context, cache, url, digest string, progress func(came, total int64)) (string, error) {
	if err := os.MkdirAll(cache, 0o700); err != nil {
		return "", err
	}
	path := filepath.Join(cache, digest)
	if sum, err := digestOf(path); err == nil && sum == digest {
		now := time.Now()
		_ = os.Chtimes(path, now, now) // at worst it is fetched again one day
		return path, nil
	}
	forgetUnused(cache)
	var err error
	for try, pause := 0, downloadPause; try < downloadTries; try, pause = try+1, 2*pause {
		if try > 0 {
			wait.For(ctx, pause)
		}
		if err = download(ctx, path, url, digest, progress); err == nil {
			return path, nil
		}
		if ctx.Err() != nil || errors.As(err, new(*refusedError)) || errors.As(err, new(*DigestError)) {
			break
		}
	}
	return "", err
}

// refusedError is an HTTP status that a retry would not change.
type refusedError struct{ status string }

func (e *refusedError) Error() string { return "the server says " + e.status }

var client = &http.Client{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, ResponseHeaderTimeout: answerWithin,
	DialContext: (&net.Dialer{Timeout: answerWithin}).DialContext, TLSHandshakeTimeout: answerWithin}}

// download fetches url to path. The file is created atomically, and only if its digest is right.
func download(ctx context.Context, path, url, digest string, progress func(came, total int64)) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(stallsAfter, func() { cancel(fmt.Errorf("nothing came for %s", stallsAfter)) })
	defer stalled.Stop()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		if resp.StatusCode >= 500 || resp.StatusCode == http.StatusTooManyRequests {
			return fmt.Errorf("get %s: %s", url, resp.Status)
		}
		return fmt.Errorf("get %s: %w", url, &refusedError{resp.Status})
	}
	var wrong error // an error of the download, not of the local file
	err = durable.Replace(path, 0o600, func(f *os.File) error {
		sum := sha256.New()
		var came int64
		counted := writerFunc(func(b []byte) (int, error) {
			stalled.Reset(stallsAfter)
			if came += int64(len(b)); came > maxBytes {
				return 0, fmt.Errorf("%s has more than %d GiB", url, maxBytes>>30)
			}
			progress(came, max(resp.ContentLength, 0))
			return len(b), nil
		})
		if _, err := io.Copy(io.MultiWriter(f, sum, counted), resp.Body); err != nil {
			wrong = fmt.Errorf("get %s: %w", url, errors.Join(err, context.Cause(ctx)))
		} else if got := hex.EncodeToString(sum.Sum(nil)); got != digest {
			wrong = &DigestError{url, got, digest}
		}
		return wrong
	})
	return cmp.Or(wrong, err)
}

type writerFunc func([]byte) (int, error)

func (w writerFunc) Write(b []byte) (int, error) { return w(b) }

func digestOf(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, f)
	return hex.EncodeToString(sum.Sum(nil)), err
}

// forgetUnused removes the files in the cache that were not used for keptUnused.
func forgetUnused(cache string) {
	entries, _ := os.ReadDir(cache)
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() && time.Since(info.ModTime()) > keptUnused {
			_ = os.Remove(filepath.Join(cache, e.Name())) // the next download tries again
		}
	}
}
