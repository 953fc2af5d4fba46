package dash

import (
	"encoding/json"
	"errors"
	"net/http"
	"strconv"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/fs/status"
)

// problemType is what answers are that are no 2xx (RFC 9457).
const problemType = "application/problem+json"

// problem is such an answer.
type problem struct {
	Type   string `json:"type"`
	Title  string `json:"title"`
	Status int    `json:"status"`
	Detail string `json:"detail"`
	Remedy string `json:"remedy,omitempty"`
}

// refuse answers with an error's status and words.
func (s *Server) refuse(err error, c echo.Context) {
	p := problem{Type: "about:blank", Status: http.StatusInternalServerError, Detail: "Something went wrong here; the log has it."}
	if he, ok := errors.AsType[*echo.HTTPError](err); ok {
		p.Status, p.Detail = he.Code, http.StatusText(he.Code)
		if m, ok := he.Message.(string); ok {
			p.Detail = m
		}
	} else {
		s.opts.Log.Error("dashboard request failed", "path", c.Request().URL.Path, "err", err)
	}
	p.Title = http.StatusText(p.Status)
	switch p.Status {
	case http.StatusUnauthorized:
		p.Remedy = "The token is in " + s.secrets.hint() + "; strake passwd sets a password."
	case http.StatusMisdirectedRequest:
		p.Remedy = "Start strake with --http-host and the name that you use."
	}
	if n := retryAfter(err); n > 0 {
		c.Response().Header().Set(echo.HeaderRetryAfter, strconv.Itoa(n))
	}
	if c.Response().Committed {
		return
	}
	body, err := json.Marshal(p)
	if err != nil {
		panic(err) // our own type
	}
	// The connection may be gone; there is nobody left to tell.
	_ = c.Blob(p.Status, problemType, body)
}

// refusal makes an answer of what a part of the file system said.
func refusal(err error) error {
	if _, ready := errors.AsType[*echo.HTTPError](err); ready || err == nil {
		return err
	}
	code := http.StatusConflict
	switch status.Of(err) {
	case status.Invalid, status.Range, status.Protocol:
		code = http.StatusBadRequest
	case status.NotExist:
		code = http.StatusNotFound
	case status.Access, status.Perm:
		code = http.StatusForbidden
	case status.TimedOut:
		code = http.StatusBadGateway
	}
	return echo.NewHTTPError(code, printable(err.Error()))
}
