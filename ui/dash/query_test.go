package dash

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/labstack/echo/v4"
)

func TestChangesRefuseAQueryThatTheyWouldIgnore(t *testing.T) {
	for _, r := range new(Server).api() {
		if r.method == http.MethodGet {
			continue
		}
		r.handle = func(echo.Context) error { return nil }
		for query, served := range map[string]bool{
			"": true, "_=1": true, "preview": slices.Contains(r.takes, "preview"), "Preview": false, "previw": false, "preview=false": false,
		} {
			c := echo.New().NewContext(httptest.NewRequest(r.method, "/?"+query, nil), httptest.NewRecorder())
			if err := r.checked()(c); (err == nil) != served {
				t.Errorf("%s %s?%s: %v", r.method, r.path, query, err)
			}
		}
	}
}
