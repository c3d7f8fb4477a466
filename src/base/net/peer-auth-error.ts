/** The other end failed to authenticate as a node of this cluster. */
export class PeerAuthError extends Error {
  override readonly name = 'PeerAuthError';
}
