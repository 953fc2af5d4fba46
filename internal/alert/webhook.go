package alert

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// post sends a message as JSON. Chat servers show its key "text", and take <...> in it for links and mentions, so those are escaped there.
func (d Destination) post(ctx context.Context, m *Message) error {
	escaper := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")
	body, err := json.Marshal(struct {
		*Message
		Text string `json:"text"`
	}{m, escaper.Replace(m.text())})
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, d.Webhook, bytes.NewReader(body))
	if err != nil {
		return withoutURL(err)
	}
	request.Header.Set("Content-Type", "application/json")
	request.Close = true
	// A redirect would turn the POST into a GET without the message, which might then succeed.
	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	reply, err := client.Do(request)
	if err != nil {
		return withoutURL(err)
	}
	_ = reply.Body.Close() // Only the status counts: the body may repeat the URL.
	if reply.StatusCode/100 != 2 {
		return fmt.Errorf("the webhook has replied %d %s", reply.StatusCode, http.StatusText(reply.StatusCode))
	}
	return nil
}

func withoutURL(err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		return wrapped.Err
	}
	return err
}
