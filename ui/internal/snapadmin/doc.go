// Package snapadmin is how lctl, the dashboard and health reach the snapshots from the process of any replica.
//
// A request between replicas ends after a minute, and a browser's sooner, but a snapshot may take longer. So the leader runs
// each create or destroy as a job, and the requester polls for its end. A job outlives its requester, and records its own event.
//
// Lock order: jobs.mu and Service.mu are never held together, nor across a request.
package snapadmin
