// The notation of the cluster's time.

const twoDigits = (number) => String(Math.floor(number)).padStart(2, "0");

export const clockText = (seconds) => `${twoDigits(seconds / 60)}:${twoDigits(seconds % 60)}`;
