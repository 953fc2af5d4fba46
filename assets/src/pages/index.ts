import type { ComponentType } from 'preact'
import type { Topic } from '../lib/feed'
import { AccessPage } from './access'
import { AlertsPage } from './alerts'
import { ClientsPage } from './clients'
import { ClusterPage } from './cluster'
import { EventsPage } from './events'
import { FilesPage } from './files'
import { HashTablesPage } from './hashtables'
import { JobsPage } from './jobs'
import { LocksPage } from './locks'
import { OverviewPage } from './overview'
import { ParamsPage } from './params'
import { ProfilePage } from './profile'
import { QuotaPage } from './quota'
import { RecoveryPage } from './recovery'
import { SnapshotsPage } from './snapshots'
import { TargetsPage } from './targets'
import { TrashPage } from './trash'

export interface Page {
  /** What follows "#/" in the address. */
  route: string
  title: string
  /** What the page needs from the live feed beside what every page gets. */
  topic?: Topic
  needsLogin?: boolean
  /** What it shows that only an admin may see. */
  secret?: string
  component: ComponentType
}

/** The navigation. */
export const groups: Record<string, Page[]> = {
  State: [
    { route: '', title: 'Overview', topic: 'health', component: OverviewPage },
    { route: 'events', title: 'Events', component: EventsPage },
    { route: 'alerts', title: 'Alerts', topic: 'health', needsLogin: true, component: AlertsPage },
  ],
  Machines: [
    { route: 'cluster', title: 'Cluster', topic: 'health', needsLogin: true, component: ClusterPage },
    { route: 'targets', title: 'Targets', topic: 'targets', component: TargetsPage },
    { route: 'clients', title: 'Clients', topic: 'clients', component: ClientsPage },
    { route: 'recovery', title: 'Recovery', topic: 'recovery', component: RecoveryPage },
  ],
  Data: [
    { route: 'quota', title: 'Quota', component: QuotaPage },
    { route: 'files', title: 'Files', needsLogin: true, secret: "the names of all users' files", component: FilesPage },
    { route: 'trash', title: 'Trash', needsLogin: true, secret: "the names of all users' removed files", component: TrashPage },
    { route: 'snapshots', title: 'Snapshots', needsLogin: true, component: SnapshotsPage },
  ],
  Load: [
    { route: 'locks', title: 'Locks', topic: 'locks', component: LocksPage },
    { route: 'jobs', title: 'Jobs', topic: 'jobs', component: JobsPage },
    { route: 'hashtables', title: 'Hash tables', topic: 'hashtables', component: HashTablesPage },
    { route: 'profile', title: 'Profile', needsLogin: true, secret: 'the inside of running processes', component: ProfilePage },
  ],
  Settings: [
    { route: 'access', title: 'Access', needsLogin: true, component: AccessPage },
    { route: 'params', title: 'Parameters', component: ParamsPage },
  ],
}

export const pages: Page[] = Object.values(groups).flat()
