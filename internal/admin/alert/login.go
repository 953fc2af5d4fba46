package alert

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/wneessen/go-mail"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
)

// mechanisms are the logins by password that can be asked for.
func mechanisms() map[string]mail.SMTPAuthType {
	return map[string]mail.SMTPAuthType{
		"plain": mail.SMTPAuthPlain, "login": mail.SMTPAuthLogin, "cram-md5": mail.SMTPAuthCramMD5,
		"scram-sha-1": mail.SMTPAuthSCRAMSHA1, "scram-sha-256": mail.SMTPAuthSCRAMSHA256,
	}
}

// isLocalhost knows the names to which the library sends a password without TLS.
func isLocalhost(host string) bool {
	return host == "localhost" || host == "127.0.0.1" || host == "::1"
}

func (d Destination) checkLogin(host string) error {
	byOAuth := d.OAuthURL+d.OAuthClient+d.OAuthScope != ""
	wanted := byOAuth || d.Auth+d.User+d.Password != ""
	switch {
	case !wanted:
		return nil
	case d.User == "" || d.Password == "":
		return invalid("a login at the SMTP server needs a user and a password")
	case d.TLS == tlsNone && !isLocalhost(host):
		return invalid("a login is sent without TLS only to localhost: choose another TLS policy")
	case !byOAuth:
		return checkChoice("the login mechanism", d.Auth, slices.Sorted(maps.Keys(mechanisms())))
	case d.Auth != "":
		return invalid("a login by OAuth has its own mechanism: name no other")
	case d.OAuthClient == "" || !isURL(d.OAuthURL):
		return invalid("a login by OAuth needs the URL of the token endpoint, and the client's ID")
	}
	if u, _ := url.Parse(d.OAuthURL); u.Scheme != "https" && !isLocalhost(u.Hostname()) {
		return invalid("the token endpoint gets the client's secret, so its URL begins with https://")
	}
	return nil
}

// login returns the library's options for the destination's login, if it has one.
func (d Destination) login(ctx context.Context) (_ []mail.Option, err error) {
	// Servers offer mechanisms for which they have no stored secret. PLAIN and LOGIN work with any, and TLS protects them.
	mechanism := mail.WithOpportunisticSMTPAuth(mail.SMTPAuthPlain, mail.SMTPAuthLogin)
	secret := d.Password
	switch {
	case d.User == "":
		return nil, nil
	case d.OAuthURL != "":
		mechanism = mail.WithSMTPAuth(mail.SMTPAuthXOAUTH2)
		secret, err = d.accessToken(ctx)
	case d.Auth != "":
		mechanism = mail.WithSMTPAuth(mechanisms()[d.Auth])
	}
	return []mail.Option{mechanism, mail.WithUsername(d.User), mail.WithPassword(secret)}, err
}

// accessToken uses the client credentials grant (RFC 6749, 4.4). Mails are too rare for a token to be worth keeping.
func (d Destination) accessToken(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	client := clientcredentials.Config{ClientID: d.OAuthClient, ClientSecret: d.Password, TokenURL: d.OAuthURL, Scopes: strings.Fields(d.OAuthScope)}
	token, err := client.Token(ctx)
	if refused, ok := errors.AsType[*oauth2.RetrieveError](err); ok { // Its text has the body, which may repeat the secret.
		return "", fmt.Errorf("the token endpoint has replied %d %.40q", refused.Response.StatusCode, refused.ErrorCode)
	}
	if err != nil {
		return "", fmt.Errorf("the token endpoint: %w", withoutURL(err))
	}
	return token.AccessToken, nil
}
