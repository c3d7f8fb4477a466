export { quote } from '../observe/quote.ts';
