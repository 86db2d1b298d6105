package dnsprovider

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/libdns/libdns"
)

// cloudflareBatch is one transaction of the Cloudflare API, which libdns does not support. Cloudflare applies the deletes first.
type cloudflareBatch struct {
	Deletes []cloudflareRecord `json:"deletes,omitempty"`
	Patches []cloudflareRecord `json:"patches,omitempty"`
	Posts   []cloudflareRecord `json:"posts,omitempty"`
}

type cloudflareRecord struct {
	ID      string `json:"id,omitempty"`
	Type    string `json:"type,omitempty"`
	Name    string `json:"name,omitempty"`
	Content string `json:"content,omitempty"`
	TTL     int    `json:"ttl,omitempty"` // seconds
	Proxied bool   `json:"proxied,omitempty"`
}

func (c *cloudflareBackend) replaceAlias(ctx context.Context, _ string, alias, addresses []libdns.Record) error {
	var b cloudflareBatch
	for _, r := range c.findInLastLookup(alias) {
		b.Deletes = append(b.Deletes, cloudflareRecord{ID: r.ID})
	}
	for _, address := range addresses {
		r := address.RR()
		b.Posts = append(b.Posts, cloudflareRecord{Type: r.Type, Name: c.name, Content: r.Data, TTL: int(r.TTL / time.Second), Proxied: c.proxied})
	}
	return c.sendBatch(ctx, b)
}

func (c *cloudflareBackend) setTTL(ctx context.Context, _ string, records []libdns.Record) error {
	patches := c.findInLastLookup(records)
	for i := range patches {
		patches[i].TTL = int(records[0].RR().TTL / time.Second)
	}
	return c.sendBatch(ctx, cloudflareBatch{Patches: patches})
}

func (c *cloudflareBackend) findInLastLookup(records []libdns.Record) (found []cloudflareRecord) {
	for _, record := range records {
		for _, have := range c.listed {
			if r := record.RR(); have.Type == r.Type && strings.EqualFold(have.Content, strings.TrimSuffix(r.Data, ".")) {
				found = append(found, have)
			}
		}
	}
	return found
}

func (c *cloudflareBackend) sendBatch(ctx context.Context, b cloudflareBatch) error {
	body, err := json.Marshal(b)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.recordsURL+"/batch", bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+c.APIToken)
	req.Header.Set("Content-Type", "application/json")
	resp, _, err := c.send(req)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}
