package remote

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7/pkg/lifecycle"
)

// CheckLifecycle returns ErrLifecycle if a bucket has a rule that would take objects away. A login that may not read the rules passes.
func CheckLifecycle(ctx context.Context, opened Store) error {
	s, ok := opened.(*store)
	if !ok {
		return nil
	}
	b, ok := s.backend.(*bucket)
	if !ok {
		return nil
	}
	_, err := retry(ctx, s, func(t *try) (struct{}, error) { return struct{}{}, b.checkLifecycle(t) })
	if errors.Is(err, ErrDenied) {
		return nil
	}
	return err
}

// transitions are those of one rule. The library keeps only the last of each kind.
type transitions struct {
	Current []string `xml:"Transition>StorageClass"`
	// Old matter because the oldest version of a name is the one that is read.
	Old []string `xml:"NoncurrentVersionTransition>StorageClass"`
}

func (t transitions) archive() bool {
	return slices.ContainsFunc(slices.Concat(t.Current, t.Old), func(class string) bool { return class == "GLACIER" || class == "DEEP_ARCHIVE" })
}

func (b *bucket) checkLifecycle(t *try) error {
	var text bytes.Buffer
	config, err := b.client.GetBucketLifecycle(context.WithValue(t.ctx, lifecycleText{}, &text), b.url.Bucket)
	switch err = b.explain(err); {
	case errors.Is(err, ErrDenied), errors.Is(err, ErrUnavailable) && !otherDocument(err):
		return err
	case err != nil: // it has no rules, or does not know any
		return nil
	}
	var whole struct {
		Rules []transitions `xml:"Rule"`
	}
	if err := xml.Unmarshal(text.Bytes(), &whole); err != nil {
		return fmt.Errorf("read the lifecycle rules: %w", err)
	}
	for i, r := range config.Rules {
		expires := !r.Expiration.IsDaysNull() || !r.Expiration.IsDateNull()
		if covers(r, b.prefix) && (expires || whole.Rules[i].archive()) {
			return fmt.Errorf("the bucket's lifecycle rule %.80q %w; remove the rule, or choose a prefix that it does not cover", r.ID, ErrLifecycle)
		}
	}
	return nil
}

// covers reports whether a rule acts on objects below prefix.
func covers(r lifecycle.Rule, prefix string) bool {
	scope := cmp.Or(r.RuleFilter.And.Prefix, r.RuleFilter.Prefix, r.Prefix)
	tagged := !r.RuleFilter.Tag.IsEmpty() || len(r.RuleFilter.And.Tags) > 0 // our objects have no tags
	return r.Status == "Enabled" && !tagged && (strings.HasPrefix(prefix, scope) || strings.HasPrefix(scope, prefix))
}

// lifecycleText is the key of a context's buffer, which lifecycleCopier fills with the last answer.
type lifecycleText struct{}

type lifecycleCopier struct{ next http.RoundTripper }

func (c lifecycleCopier) RoundTrip(request *http.Request) (*http.Response, error) {
	answer, err := c.next.RoundTrip(request)
	if text, wanted := request.Context().Value(lifecycleText{}).(*bytes.Buffer); wanted && err == nil {
		text.Reset()
		copyBody(answer, text)
	}
	return answer, err
}
