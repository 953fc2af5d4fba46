package alert

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// callTime bounds one request by HTTP.
const callTime = 30 * time.Second

// post sends a message in the destination's format.
func (d Destination) post(ctx context.Context, m *Message) error {
	bodyOf := bodies()[cmp.Or(d.Format, formatDefault)]
	if bodyOf == nil {
		return fmt.Errorf("the format %.40q needs a newer strake", d.Format)
	}
	body, err := json.Marshal(bodyOf(m))
	if err != nil {
		return err
	}
	to, err := url.Parse(d.Webhook)
	if err != nil {
		return withoutURL(err)
	}
	switch {
	case d.Format == formatDiscord: // Otherwise it reports success for a message that it has not stored.
		query := to.Query()
		query.Set("wait", "true")
		to.RawQuery = query.Encode()
	case d.Format == formatAlertmanager && !strings.HasSuffix(to.Path, alertmanagerPath):
		to = to.JoinPath(alertmanagerPath)
	}
	return call(ctx, http.MethodPost, to.String(), body)
}

// call makes a request with a body of JSON, which may be nil.
func call(ctx context.Context, method, to string, body []byte) error {
	request, err := http.NewRequestWithContext(ctx, method, to, bytes.NewReader(body))
	if err != nil {
		return withoutURL(err)
	}
	if body != nil {
		request.Header.Set("Content-Type", "application/json")
	}
	request.Close = true
	// A redirect would turn a POST into a GET without the message, which might then succeed.
	client := http.Client{Timeout: callTime, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	reply, err := client.Do(request)
	if err != nil {
		return withoutURL(err)
	}
	_ = reply.Body.Close() // Only the status counts: the body may repeat the URL.
	if reply.StatusCode/100 == 2 {
		return nil
	}
	err = fmt.Errorf("the server has replied %d %s", reply.StatusCode, http.StatusText(reply.StatusCode))
	switch reply.StatusCode {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType, http.StatusUnprocessableEntity:
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	return &postponedError{err, retryAfter(reply.Header.Get("Retry-After"), time.Now())}
}

// postponedError is a failure with the pause that the receiver asks for, which may be 0.
type postponedError struct {
	error
	pause time.Duration
}

// retryAfter reads the header of that name (RFC 9110, 10.2.3). It returns at most pauseMax, since an alert must not wait for hours.
func retryAfter(header string, now time.Time) (pause time.Duration) {
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil {
		pause = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(header); err == nil {
		pause = at.Sub(now)
	}
	return min(pause, pauseMax)
}

func withoutURL(err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		return wrapped.Err
	}
	return err
}

// postEach posts the alerts of a message one by one. After a failure all are posted again, each under its old ID.
func (d Destination) postEach(ctx context.Context, m *Message) (refused error) {
	for _, one := range m.alerts() {
		one.Others = nil
		if err := d.post(ctx, &one); errors.Is(err, errRefused) {
			refused = err
		} else if err != nil {
			return err
		}
	}
	return refused
}
