package remote_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

var canonical = map[string]string{
	"s3://bucket":             "s3://bucket",
	" S3://my.bucket//a/b/\n": "s3://my.bucket/a/b",
	"s3://bucket/a b@c":       "s3://bucket/a%20b%40c",
	"s3://bucket/p?region=eu-1&endpoint=s3.example":                "s3://bucket/p?endpoint=https://s3.example&region=eu-1",
	"s3://bucket?endpoint_url=http%3A%2F%2Fh:9000/&forcePathStyle": "s3://bucket?endpoint=http://h:9000&path-style=true",
	"s3://bucket?endpoint=localhost:9000&path_style=0":             "s3://bucket?endpoint=http://localhost:9000&path-style=false",
	"s3://nas:9000/bucket/p":                                       "s3://bucket/p?endpoint=https://nas:9000",
	"s3://127.0.0.1:8333/bucket":                                   "s3://bucket?endpoint=http://127.0.0.1:8333",
	"s3://[2001:db8::1]/bucket":                                    "s3://bucket?endpoint=https://[2001:db8::1]",
	"s3://s3.amazonaws.com/bucket/p":                               "s3://bucket/p?endpoint=https://s3.amazonaws.com",
	"s3:http://nas/bucket/p":                                       "s3://bucket/p?endpoint=http://nas",
	"s3+https://nas/bucket":                                        "s3://bucket?endpoint=https://nas",
	"sftp://me@nas:23/srv/b/":                                      "sftp://me@nas:23/srv/b",
	"sftp://me@nas:/srv":                                           "sftp://me@nas/srv",
	"sftp://me@corp@[::1]/~/b":                                     "sftp://me%40corp@[::1]/~/b",
	"sftp://nas/~":                                                 "sftp://nas/~",
	"file:///mnt/a:b@c/":                                           "file:///mnt/a:b%40c",
	"/mnt/100% #1?":                                                "file:///mnt/100%25%20%231%3F",
}

func TestParseURL(t *testing.T) {
	for text, want := range canonical {
		if u, err := remote.ParseURL(text); err != nil || u.String() != want {
			t.Errorf("%q: got %s, %v; want %s", text, u, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "unknown kind", "backups": "unknown kind", "https://h/bucket": "unknown kind", "me@nas:backups": "sftp://USER@HOST",
		"s3://": "needs a bucket", "s3://nas:9000": "needs a bucket", "s3://nas:9000/bucket?endpoint=h": "two servers",
		"s3://bucket?endpont=h": `unknown parameter "endpont"`, "s3://bucket?region=a&region=b": "twice",
		"s3://bucket?endpoint=https://h/bucket": "without a path", "s3://bucket?endpoint=": "the endpoint", "s3://bucket/a/../b": `".."`,
		"sftp://me@nas": "/PATH", "sftp://me@nas:99999/b": "PORT", "file://mnt/b": "three slashes", "file:///": "absolute path",
		"file:///a%0Ab": "control", "/" + strings.Repeat("a", 3000): "longer than",
	} {
		wantError(t, errorOf(remote.ParseURL(text)), nil, want)
	}
}

func TestPasswordInURLIsNotEchoed(t *testing.T) {
	for _, form := range []string{"sftp://me:%s@nas/b", "s3://key:%s@bucket", "s3://bucket?secret_key=%s", "s3://bucket?endpoint=https://k:%s@h",
		"s3:https://k:%s@h/bucket", "ftp://me:%s@h", "sftp:me:%s@h", "s3://bucket?token=%s"} {
		for _, password := range []string{"hunter2", "22/hunter2", "1?hunter2", "#hunter2", "%hunter2", "a@hunter2", "a hunter2"} {
			text := fmt.Sprintf(form, password)
			if _, err := remote.ParseURL(text); err == nil || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%s: %v", text, err)
			}
		}
	}
}

// FuzzParseURL checks that the stored form of a URL means the same remote.
func FuzzParseURL(f *testing.F) {
	for text := range canonical {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if u, err := remote.ParseURL(text); err == nil {
			if again, err := remote.ParseURL(u.String()); err != nil || again != u {
				t.Fatalf("%#v became %#v: %v", u, again, err)
			}
		}
	})
}
