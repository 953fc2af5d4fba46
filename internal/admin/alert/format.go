package alert

import (
	"strings"
	"time"
)

// This file has the bodies that webhooks get. Findings quote users' names of files and jobs, which must become no link and no mention.

// The formats that post treats specially.
const (
	formatDefault      = "strake"
	formatSingle       = "single"
	formatDiscord      = "discord"
	formatAlertmanager = "alertmanager"
)

// chatTextMax is how many bytes of text a chat gets. With a code block's marks that fits the 2,000 characters of Discord, the strictest.
const chatTextMax = 1990

// object is one of JSON.
type object = map[string]any

// bodies has the function that makes the JSON of each format.
func bodies() map[string]func(*Message) any {
	return map[string]func(*Message) any{
		formatDefault: defaultBody, "slack": slackBody, "teams": teamsBody, formatDiscord: discordBody,
		"google-chat": googleChatBody, formatAlertmanager: alertmanagerBody, formatSingle: defaultBody,
	}
}

// escaped keeps Slack and its like from taking <...> for a link or a mention.
func escaped(text string) string {
	return strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(text)
}

// codeBlock keeps Markdown from taking the * and _ of commands for emphasis.
func codeBlock(text string) string {
	return "```\n" + strings.ReplaceAll(cut(text, chatTextMax), "`", "'") + "\n```"
}

func defaultBody(m *Message) any {
	return struct {
		*Message
		Text string `json:"text"`
	}{m, escaped(m.text())}
}

func slackBody(m *Message) any {
	return object{"text": escaped(cut(m.text(), chatTextMax)), "mrkdwn": false}
}

// teamsBody is an Adaptive Card. A TextRun knows no Markdown, which a TextBlock does.
func teamsBody(m *Message) any {
	var blocks []object
	for i, line := range strings.Split(cut(m.text(), chatTextMax), "\n") {
		run := object{"type": "TextRun", "text": line}
		if i == 0 {
			run["weight"] = "bolder"
		}
		blocks = append(blocks, object{"type": "RichTextBlock", "inlines": []object{run}})
	}
	card := object{"$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.2", "body": blocks}
	attachment := object{"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": nil, "content": card}
	return object{"type": "message", "attachments": []object{attachment}}
}

func discordBody(m *Message) any {
	return object{"content": codeBlock(m.text()), "allowed_mentions": object{"parse": []string{}}}
}

// googleChatBody has no other key, since Google Chat refuses unknown ones. It has no escape for the < of a mention either.
func googleChatBody(m *Message) any {
	return object{"text": codeBlock(strings.ReplaceAll(m.text(), "<", "< "))}
}

const (
	alertmanagerPath = "/api/v2/alerts"
	// firingTime is when Alertmanager resolves an alert that is not repeated. It is long, since the death of a cluster resolves nothing.
	firingTime = 7 * 24 * time.Hour
	// testFiringTime outlasts the time for which Alertmanager collects a group by default.
	testFiringTime = 5 * time.Minute
)

func alertmanagerBody(m *Message) any {
	var list []object
	for _, a := range m.alerts() {
		ends := a.At
		switch a.Event {
		case Begins:
			ends = time.Now().Add(firingTime)
		case Test:
			ends = a.At.Add(testFiringTime)
		}
		list = append(list, postableAlert(&a, a.Severity, ends))
		if a.Was != "" && a.Event == Begins { // With another label it is another alert there.
			list = append(list, postableAlert(&a, a.Was, a.At))
		}
	}
	return list
}

func postableAlert(a *Message, severity string, ends time.Time) object {
	if ends.Before(a.Since) { // Two leaders have two clocks.
		ends = a.Since
	}
	return object{
		"labels":      object{"alertname": "strake-" + a.Kind, "fsname": a.FSName, "kind": a.Kind, "subject": a.Subject, "severity": severity},
		"annotations": object{"summary": a.Subject + " " + a.Title, "description": a.Remedy},
		"startsAt":    a.Since,
		"endsAt":      ends.UTC(),
	}
}
